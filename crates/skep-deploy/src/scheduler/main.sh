#!/bin/sh
# The scheduler's container: BusyBox crond runs tick.sh every minute.
set -eu

# An image that cannot reach the engine must fail now, and not at a job's time.
docker version >/dev/null

mkdir -p /tmp/crontabs
echo "* * * * * PATH='$PATH' sh /skep/tick.sh >/proc/$$/fd/1 2>&1" >/tmp/crontabs/root

# As the first process, crond would ignore SIGTERM.
trap 'exit 0' TERM
crond -f -c /tmp/crontabs -L /dev/null &
wait "$!"
