# shellcheck shell=dash
# Starts restic.sh, which is in $RESTIC_SCRIPT, on this host. A restore must not need the node program.

# Usage: start_restic [--OPTION=VALUE of `docker run`]… COMMAND…
start_restic() (
  is_command=
  for word; do
    shift
    case $is_command$word in
    --*) set -- "$@" "$word" ;;
    *)
      [ -n "$is_command" ] || set -- "$@" "$RESTIC_IMAGE" -c "$RESTIC_SCRIPT" restic
      is_command=yes
      set -- "$@" "$word"
      ;;
    esac
  done
  case $TARGET in /*) set -- "--mount=type=bind,\"source=$TARGET\",target=/repository" "$@" ;; esac
  # The host's network has IPv6 and the host's names. restic would take the lock of another container with the same
  # host name for stale. A log would keep a copy of all restored data.
  exec docker run --rm --interactive --init --env TINI_KILL_PROCESS_GROUP=1 --user 0 --entrypoint sh \
    --network host --hostname "skep-$(cat /proc/sys/kernel/random/uuid)" --log-driver none \
    --security-opt label=disable "$@"
)
