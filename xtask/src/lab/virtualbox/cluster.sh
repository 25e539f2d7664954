#!/bin/bash
# `skep up` chooses VirtualBox. A service of two nodes answers through the mesh, and at a port of 127.0.0.1.
# shellcheck source=xtask/src/lab/lib.sh
. "$(dirname "$0")/lib.sh"

expect 'driver virtualbox' skep up --workers 0 --publish 9000:8080
# Two nested machines on one emulated processor miss the default heartbeat of 5 s.
[ "$EMULATED" = 0 ] || run skep swarm update --dispatcher-heartbeat 120s
run skep up --workers 1
run skep image load --machine worker1 "$LAB/nginx-1.26.tar"
run skep service create --name nginx --no-healthcheck --constraint node.role==worker -p 8080:80 localhost/nginx:1.26
expect_nginx "http://$(skep machine ip worker1):8080/"
expect_nginx "http://$(skep machine ip manager1):8080/"
expect_nginx http://127.0.0.1:9000/
run skep down --yes
expect_nothing_left
