#!/bin/bash
# The host is as it was before.
# shellcheck source=xtask/src/lab/desktop/state.sh
. "$(dirname "$0")/state.sh"

run diff ~/state-before <(print_state)
expect_bridge
