#!/bin/bash
# A machine with an imported, older engine corrects its clock, is upgraded, and restores its backup.
# shellcheck source=xtask/src/lab/lib.sh
. "$(dirname "$0")/lib.sh"

run skep os import "$LAB/older-iso.tar.zst"
run skep up --workers 0 --engine-version 20.10
echo secret | run skep secret create token -
run skep swarm backup --no-encryption swarm.tar

# The clock is behind, as after a pause. Only VirtualBox's own time may correct it.
run skep ssh manager1 'sudo sv down clock && sudo date -s -2min'
# shellcheck disable=SC2016
run timeout 600 sh -c 'until [ $(($(date +%s) - $(skep ssh manager1 date +%s))) -lt 30 ]; do sleep 5; done'

expect '^manager1 +20\.10\.[0-9]+ +2[1-9]' skep upgrade --yes
expect 'no changes' skep upgrade
run skep secret rm token
run skep swarm restore --yes swarm.tar
expect token skep secret ls
run skep down --yes
expect_nothing_left
