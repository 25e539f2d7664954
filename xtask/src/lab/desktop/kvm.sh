#!/bin/bash
# Virtual machines with KVM: templates, suspending, a snapshot and a clone.
# shellcheck source=xtask/src/lab/lib.sh
. "$(dirname "$0")/lib.sh"

run skep os import "$LAB"/skep-guest-vm-*.tar.zst
run skep up --driver qemu --accel kvm --workers 1 --cpus 1
expect template skep os ls
# A machine whose clock was set back does not interrupt a busy process.
expect 124 skep ssh worker1 'timeout 2 sh -c "while :; do :; done"; echo $?'
run skep suspend
run skep resume
run skep snapshot save before
run skep ssh manager1 touch after
run skep snapshot restore --yes before
run skep ssh manager1 test ! -e after
original=$(skep ssh worker1 cat /etc/machine-id)
# One emulated processor carries two nested machines, but not four.
[ "$EMULATED" = 0 ] || run skep suspend
run skep clone copy
expect 'worker1 .*Ready' skep --name copy node ls
[ "$(skep --name copy ssh worker1 cat /etc/machine-id)" != "$original" ] ||
    fail "the clone has the machine ID of its original"
run skep --name copy down --yes
run skep --name skep down --yes
