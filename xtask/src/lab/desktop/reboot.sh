#!/bin/bash
# The tutorial's cluster is back after a reboot, and after a restart of the engine.
# shellcheck source=xtask/src/lab/desktop/state.sh
. "$(dirname "$0")/state.sh"

run skep start
expect_nginx http://127.0.0.1:9000/
expect_bridge
run sudo systemctl restart docker
run skep start
expect_nginx http://127.0.0.1:9000/
run skep down --yes
