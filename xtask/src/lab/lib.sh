#!/bin/bash
# Functions and settings of all scenarios.

set -euo pipefail
exec 2>&1
LAB=$(dirname "${BASH_SOURCE[0]}")
export LAB SKEP_TIMEOUT=60m

fail() {
    echo "FAILED: $*"
    exit 1
}

# Shows a command, its output and its duration.
run() {
    local start=$SECONDS
    echo "\$ $*"
    "$@" || fail "exit code $?"
    echo "[$((SECONDS - start)) s]"
}

# expect PATTERN COMMAND…: the same, and a line of the output must match.
expect() {
    local output
    output=$(run "${@:2}" 2>&1) || fail "$output"
    echo "$output"
    sed '1d;$d' <<<"$output" | grep -E -- "$1" >/dev/null || fail "no line matches: $1"
}

# Requests a page until nginx answers. A node may learn of a task later than its manager.
expect_nginx() {
    expect '^Server: nginx' curl -sS -I --max-time 60 --retry 60 --retry-delay 5 --retry-all-errors "$1"
}

# VirtualBox must have no machine, disk or interface.
expect_nothing_left() {
    local left
    left=$(for kind in vms hdds hostonlyifs; do VBoxManage list $kind; done)
    [ -z "$left" ] || fail "left in VirtualBox: $left"
}
