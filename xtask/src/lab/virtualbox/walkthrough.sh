#!/bin/bash
# The walkthrough's commands on a stock VirtualBox, with two nodes.
# shellcheck source=xtask/src/lab/lib.sh
. "$(dirname "$0")/lib.sh"

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=lab -keyout root.key -out root.crt
for machine in manager1 worker1; do
    run docker-machine create -d virtualbox --virtualbox-memory "1024" --virtualbox-hostonly-nictype Am79C973 $machine
    expect "inet $(docker-machine ip $machine)/" docker-machine ssh $machine ip address show eth1
done

# shellcheck disable=SC2140 # As the walkthrough prints it.
echo "sudo mkdir -p /var/lib/boot2docker/certs; \
echo "\""$(cat root.crt)"\"" | \
sudo tee -a /var/lib/boot2docker/certs/root.crt" | docker-machine ssh manager1
run docker-machine restart manager1
expect 'OK$' docker-machine ssh manager1 openssl verify /var/lib/boot2docker/certs/root.crt
# After a cut of the power, the data disk needs its journal.
expect '^0$' docker-machine ssh manager1 'sudo dmesg | grep -c "recovery complete"; true'

docker-machine ip manager1 | docker-machine ssh manager1 xargs docker swarm init --advertise-addr >/dev/null
# Two nested machines on one emulated processor miss the default heartbeat of 5 s.
[ "$EMULATED" = 0 ] || run docker-machine ssh manager1 docker swarm update --dispatcher-heartbeat 120s
token=$(docker-machine ssh manager1 docker swarm join-token -q worker)
docker-machine ssh worker1 "docker swarm join --token $token $(docker-machine ip manager1):2377"
expect 'worker1 .*Ready' docker-machine ssh manager1 docker node ls

eval "$(docker-machine env worker1)"
run docker load -i "$LAB/nginx-1.26.tar"
eval "$(docker-machine env manager1)"
run docker node update --availability drain manager1
run docker service create --quiet --name nginx --no-healthcheck -p "80:80" localhost/nginx:1.26
expect_nginx "http://$(docker-machine ip worker1)/"
expect_nginx "http://$(docker-machine ip manager1)/"

run docker-machine rm -y manager1 worker1
left=$(for kind in vms hdds hostonlyifs; do VBoxManage list $kind; done)
[ -z "$left" ] || fail "left in VirtualBox: $left"
