#!/bin/sh
# The steps of `cargo xtask bench --only recovery` and `upgrade`. Usage: maintenance.sh DIRECTORY FUNCTION [ARGUMENTS]
# Those by hand follow "Administer and maintain a swarm" of Docker's manual.
set -eu
mkdir -p "$1"
cd "$1"
shift

skep() { "$SKEP" "$@"; }
await() { until "$@" >/dev/null 2>&1; do sleep 0.1; done; }
on_manager() { skep ssh manager3 "$@"; }

# Arguments: a driver, the archive of nginx, and options for its service.
create_swarm() {
    skep up --driver "$1" --managers 3 --workers 2 --publish 8080
    skep image load "$2"
    shift 2
    skep service create --name web --replicas 6 --update-order start-first --no-resolve-image "$@" \
        "$(on_manager "docker images --format '{{.Repository}}:{{.Tag}}'")"
}

remove_swarm() {
    skep down
    rm -f ./*.tar ./*.tgz
}

is_whole() { [ "$(on_manager docker node ls | grep -v Unreachable | grep -c Ready)" = 5 ]; }
has_tasks() { on_manager docker service ls | grep 6/6; }
has_no_leader() { on_manager docker node ls 2>&1 | grep 'does not have a leader'; }

await_swarm() {
    skep up
    await has_tasks
}

backup() { skep swarm backup --state-only --no-encryption swarm.tar; }

backup_by_hand() {
    on_manager 'sudo sv -w 60 stop docker >&2 && sudo tar -C /var/lib/docker -cz swarm && sudo sv start docker >&2' >swarm.tgz
    await is_whole
}

take_backups() {
    await_swarm
    backup_by_hand
    await_swarm
    backup
}

restore() { skep swarm restore --force --yes swarm.tar; }

restore_by_hand() {
    for machine in manager1 manager2 worker1 worker2; do skep ssh $machine docker swarm leave --force; done
    on_manager 'sudo sv -w 60 stop docker && sudo rm -r /var/lib/docker/swarm && sudo tar -C /var/lib/docker -xz && sudo sv start docker' <swarm.tgz
    await on_manager docker version
    rejoin_by_hand manager1 manager2 worker1 worker2
}

lose_quorum() {
    await_swarm
    for machine in manager1 manager2; do skep ssh $machine docker swarm leave --force; done
    await has_no_leader
}

recover() { skep swarm recover --yes; }

recover_by_hand() { rejoin_by_hand manager1 manager2; }

rejoin_by_hand() {
    address=$(skep machine ip manager3)
    on_manager docker swarm init --force-new-cluster --advertise-addr "$address"
    for machine; do
        on_manager "docker node demote $machine; docker node rm --force $machine"
        on_manager docker swarm join-token -q "${machine%?}" | skep ssh "$machine" "docker swarm join --token \$(cat) $address"
    done
    await is_whole
}

fill_volume() {
    await_swarm
    skep ssh worker1 "docker volume create data && sudo dd if=/dev/urandom of=/var/lib/docker/volumes/data/_data/file bs=1M count=$1"
}

upgrade() { skep upgrade --yes --format json --to "$(skep os versions -q | head -n 1)"; }

"$@"
