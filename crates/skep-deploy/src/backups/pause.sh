# shellcheck shell=dash
# Usage: pause.sh SECONDS CONTAINER…
# Pauses containers until a line arrives, the input ends, or the time is over. It runs in a container of its own, and so
# outlives a backup that is killed. Exits with 0 only if the line has arrived in time.
limit=$1
shift
trap 'docker unpause "$@" >/dev/null 2>&1' EXIT
trap 'exit 1' TERM INT HUP PIPE
docker pause "$@" >/dev/null || exit 1
echo paused
# shellcheck disable=SC3045 # BusyBox has this option.
read -r -t "$limit" _
