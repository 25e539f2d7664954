#!/bin/bash
# Installs skep, and records the host's state with a bridge that Docker does not know, as libvirt's or LXD's.
# shellcheck source=xtask/src/lab/desktop/state.sh
. "$(dirname "$0")/state.sh"

sudo ln -s "$LAB/skep" /usr/local/bin/skep
run skep os import "$LAB"/skep-guest-container-*.tar.zst
[ ! -e /proc/sys/net/bridge ] || fail "the host has loaded br_netfilter itself"
expect_bridge
print_state >~/state-before
expect 'container' skep doctor
