# shellcheck shell=dash
# Runs its arguments in a container of restic's image. The first line of its input is the login: shell assignments in Base64.
set -eu -o pipefail
# With a trap, the shell waits until restic has removed its lock.
trap 'exit 143' TERM INT

command -v restic >/dev/null || { echo 'the image of [backup] has no restic' >&2; exit 127; }

read -r login
set -a
eval "$(echo "$login" | base64 -d)"
set +a
# A bundle of CAs is too long for the environment of a program.
ca=${TARGET_CA:-}
unset TARGET_CA
umask 077
# /dev/shm is in memory.
printf '%s\n' "${SSH_KEY:-}" >/dev/shm/key
printf 'target %s\n' "${SSH_HOST_KEY:-}" >/dev/shm/known_hosts
if [ -n "$ca" ]; then
  export RESTIC_CACERT=/dev/shm/ca.pem
  printf '%s\n' "$ca" >"$RESTIC_CACERT"
fi
ssh='sftp.args=-i /dev/shm/key -oUserKnownHostsFile=/dev/shm/known_hosts -oHostKeyAlias=target'
ssh="$ssh -oStrictHostKeyChecking=yes -oBatchMode=yes -oConnectTimeout=20 -oServerAliveInterval=20"

restic() { command restic --option "$ssh" --cache-dir /cache --retry-lock 1m --quiet "$@"; }

# Every operation begins with this one, because restic itself waits 15 minutes for a target that is down.
list_snapshots() {
  # restic can lose the last lines of an ssh that has ended, so ssh writes them to a file.
  timeout 60 restic --option "$ssh -E /tmp/ssh" --cache-dir /cache --no-lock snapshots --json --tag skep 2>/tmp/errors && return
  status=$?
  # After retries, the last of them has the cause.
  sed -n 's/.* returned error, retrying after [^ ]* //p' /tmp/errors | tail -n 1 | grep . >&2 || cat /tmp/errors >&2
  [ ! -s /tmp/ssh ] || tail -n 1 /tmp/ssh | tr -d '\r' >&2
  return $status
}

# A lock can disappear between the two commands.
list_locks() {
  ids=$(restic --no-lock list locks)
  for id in $ids; do restic --no-lock cat lock "$id" || true; done
}

# Removes the lock of the process $1, in a container with that lock's host name. No new process may get the same ID.
remove_lock() {
  until [ "$(sh -c 'echo $$')" -gt "$1" ]; do :; done
  restic unlock
}

# restic skips a file whose times have not changed, but a program can keep writing to a memory-mapped page without
# changing them. Only its first write after a sync does. So the files that have changed since the last sync get a new
# ctime after each copy, and the next copy reads them again.
sync_volumes() {
  touch -d "@$(($(date +%s) - 2))" /cache/synced
  sync -f /volumes/* 2>/dev/null || sync
}

# Exits with 3 if files have disappeared meanwhile, or are unreadable.
copy_volumes() {
  status=0
  restic backup --json --no-scan --tag skep "$@" /volumes/* || status=$?
  find /volumes -type f -newer /cache/synced -exec touch -a -c {} + 2>/dev/null || true
  return $status
}

sync_and_copy_volumes() {
  sync_volumes
  copy_volumes "$@"
}

"$@"
