# shellcheck shell=dash
# What job.sh and node.sh share. Both write their results as records, which are lines of JSON: see `Record`.
set -efu -o pipefail

RESTIC_SCRIPT=$(cat /skep/restic.sh)
export RESTIC_SCRIPT
# shellcheck source=/dev/null
. /skep/container.sh
NODE=$(docker info --format '{{.Name}}')
WORK=$(mktemp -d)

# Progress goes to the log, even where standard error is kept for an error record.
exec 3>&2
# A line that ends with "..." begins a step of `backup now`, and one that begins with "..." ends that step.
say() { echo "$NODE: $*" >&3; }

fail() {
  echo "$*" >&2
  exit 1
}

# Prints a text as a JSON string.
quote() { printf '"%s"' "$(printf %s "$1" | tr '\001-\037' ' ' | sed 's/[\\"]/\\&/g')"; }

# Prints the text field $1 of each line of JSON.
read_field() { sed -n "s/.*\"$1\":\"\([^\"]*\)\".*/\1/p"; }

# Usage: attempt ACTION COMMAND…
# Runs the command until its first error, which becomes a record. `||` would turn off `set -e` inside the command.
attempt() {
  local action="$1" errors status
  errors=$(mktemp "$WORK/errors.XXXXXX")
  shift
  set +e
  (
    set -e
    "$@"
  ) 2>"$errors"
  status=$?
  set -e
  [ $status != 0 ] || return 0
  # With --json, restic also writes its errors as JSON.
  errors=$(sed -E '/^ *$/d; s/^\{.*"message":"(([^"\\]|\\.)*)".*/\1/; s/\\n/ /g' "$errors" | tail -n 3 | cut -c -400)
  say "cannot $action: $errors"
  printf '{"error":%s}\n' "$(quote "cannot $action: ${errors:-exit code $status}")"
}

# Takes the arguments of start_restic, and passes its input on.
pipe_to_restic() {
  cat /run/secrets/login - | start_restic --label=skep.backup.restic --volume=skep-backup-cache:/cache "$@"
}

run_restic() { pipe_to_restic "$@" </dev/null; }

# Saves its input as the file $1, and prints the snapshot's ID. restic refuses an empty input. If the input is
# incomplete, the caller fails, and no index names the snapshot.
save_input() {
  pipe_to_restic restic backup --json --tag skep --host "$NODE" --stdin --stdin-filename "$@" | read_snapshot_id
}

read_snapshot_id() { read_field snapshot_id | grep .; }
