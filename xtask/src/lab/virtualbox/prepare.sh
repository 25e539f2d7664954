#!/bin/bash
# Installs skep with its ISO.
# shellcheck source=xtask/src/lab/lib.sh
. "$(dirname "$0")/lib.sh"

sudo ln -s "$LAB/skep" /usr/local/bin/skep
sudo ln -s "$LAB/skep" /usr/local/bin/docker-machine
run skep os import "$LAB"/skep-guest-iso-*.tar.zst
# In a virtual machine, VirtualBox's 16,384 timer interrupts a second and its exits for the clock halt a guest.
run VBoxManage setextradata global VBoxInternal/VMM/UsePeriodicPreemptionTimers 0
run VBoxManage setextradata global VBoxInternal/TM/TSCMode RealTSCOffset
expect virtualbox skep doctor
