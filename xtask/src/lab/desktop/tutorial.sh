#!/bin/bash
# The tutorial's commands on containers, with the routing mesh. Leaves the cluster for the reboot.
# shellcheck source=xtask/src/lab/desktop/state.sh
. "$(dirname "$0")/state.sh"

# One emulated processor cannot run the health checks of ten web servers.
if [ "$EMULATED" = 1 ]; then workers=1 replicas=2; else workers=3 replicas=10; fi
expect 'driver container' skep up --workers $workers --publish 9000:8080
expect_bridge
expect 'worker1 .*Running' skep machine ls
expect 'manager1 .*Leader' skep node ls
run skep image load "$LAB/nginx-1.22.tar" "$LAB/nginx-1.26.tar"
expect 'Name: manager1' env -S "$(skep env manager1 | sed -n 's/^export //p' | tr '\n' ' ')" docker info
run skep node drain --wait manager1
run skep service create --replicas $replicas --name nginx --no-healthcheck -p 8080:80 localhost/nginx:1.22
expect_nginx "http://$(skep machine ip manager1):8080/"
expect_nginx http://127.0.0.1:9000/
run skep service probe nginx
run skep service update --image localhost/nginx:1.26 nginx
expect 'nginx/1.26' curl -sI http://127.0.0.1:9000/
run skep node activate manager1
