#!/bin/bash
# What skep must leave unchanged on a desktop.
# shellcheck source=xtask/src/lab/lib.sh
. "$(dirname "$0")/lib.sh"

print_state() {
    ip -o link | cut -d ' ' -f 2
    docker ps -aq
    docker volume ls -q
    docker network ls --format '{{.Name}}'
    pgrep -l qemu || true
    (cd /proc/sys && grep -r . vm/overcommit_memory vm/max_map_count fs/inotify net/ipv4/ip_forward kernel/panic kernel/keys)
}

# Two peers on a foreign bridge must reach each other.
# shellcheck disable=SC2016
expect_bridge() {
    expect ' 0% packet loss' sudo sh -ec '
        ip link add foreign up type bridge
        trap "ip link del foreign; ip link del peer1; ip link del peer2; ip -all netns del" EXIT
        for n in 1 2; do
            ip netns add "peer$n"
            ip link add "peer$n" up master foreign type veth peer eth0 netns "peer$n"
            ip -n "peer$n" address add "203.0.113.$n/24" dev eth0
            ip -n "peer$n" link set eth0 up
        done
        ip netns exec peer1 ping -q -c 2 -W 10 203.0.113.2'
}
