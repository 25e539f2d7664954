#!/bin/bash
# The walkthrough's commands on a stock VirtualBox.
# shellcheck source=xtask/src/lab/lib.sh
. "$(dirname "$0")/lib.sh"

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=lab -keyout root.key -out root.crt
create() {
    run docker-machine create -d virtualbox --virtualbox-memory "1024" --virtualbox-hostonly-nictype Am79C973 "$1"
    expect "inet $(docker-machine ip "$1")/" docker-machine ssh "$1" ip address show eth1
}

create manager1
# shellcheck disable=SC2140 # As the walkthrough prints it.
echo "sudo mkdir -p /var/lib/boot2docker/certs; \
echo "\""$(cat root.crt)"\"" | \
sudo tee -a /var/lib/boot2docker/certs/root.crt" | docker-machine ssh manager1
run docker-machine restart manager1
expect 'OK$' docker-machine ssh manager1 openssl verify /var/lib/boot2docker/certs/root.crt
# After a cut of the power, the data disk needs its journal.
expect '^0$' docker-machine ssh manager1 'sudo dmesg | grep -c "recovery complete"; true'

docker-machine ip manager1 | docker-machine ssh manager1 xargs docker swarm init --advertise-addr >/dev/null
# VirtualBox polls an Am79C973 continuously: two of them take all of an emulated processor. `cluster` has two nodes.
machines=manager1
if [ "$EMULATED" = 0 ]; then
    machines='manager1 worker1'
    create worker1
    token=$(docker-machine ssh manager1 docker swarm join-token -q worker)
    docker-machine ssh worker1 "docker swarm join --token $token $(docker-machine ip manager1):2377"
    expect 'worker1 .*Ready' docker-machine ssh manager1 docker node ls
fi

for machine in $machines; do
    eval "$(docker-machine env "$machine")"
    run docker load -i "$LAB/nginx-1.26.tar"
done
eval "$(docker-machine env manager1)"
run docker service create --quiet --name nginx --no-healthcheck -p "80:80" localhost/nginx:1.26
for machine in $machines; do
    expect_nginx "http://$(docker-machine ip "$machine")/"
done

# shellcheck disable=SC2086
run docker-machine rm -f $machines
expect_nothing_left
