#!/bin/bash
# arm64.sh SKEP STORE: an ARM build of skep creates a swarm on ARM machines, and stops it cleanly.
# shellcheck source=xtask/src/lab/lib.sh
. "$(dirname "$0")/lib.sh"

export QEMU_LD_PREFIX=/usr/aarch64-linux-gnu SKEP_HOME=$2
program=$1
skep() { qemu-aarch64-static "$program" "$@"; }

# Packages run ARM programs while they are installed. Only this user namespace learns how to start them.
# shellcheck disable=SC2016
run env -u QEMU_LD_PREFIX unshare --user --map-root-user --map-auto --mount --pid --fork --mount-proc sh -ec '
    mount -t binfmt_misc none /proc/sys/fs/binfmt_misc
    cat /usr/lib/binfmt.d/qemu-aarch64.conf >/proc/sys/fs/binfmt_misc/register
    # The default for sockets belongs to the real root.
    mount -t tmpfs -o mode=700 none /dev/shm
    XDG_RUNTIME_DIR=/dev/shm qemu-aarch64-static -L /usr/aarch64-linux-gnu "$0" os build --vm' "$program"

trap 'skep down --yes' EXIT
run skep up --driver qemu --workers 1
expect aarch64 skep ssh worker1 uname -m
expect 'worker1 .*Ready' skep node ls
run skep stop
run skep start
# After a cut of the power, the data disk needs its journal.
expect '^0$' skep ssh worker1 'sudo dmesg | grep -c "recovery complete"; true'
