# shellcheck shell=sh
# Writes volumes as they were at one moment: export DATA_ROOT TOKEN MAX_PAUSE_SECONDS EXEMPT_STACKS SOURCE… DIRECTORY…
# A source is the name of a volume or a bound path, and each has one directory.
# It follows mirror.sh. The output has tar archives and notes, both in records of 64 KiB. A note begins with the token.
#
# Locks tell other processes that this one has ended, however it ends:
#   7  the pause, which the watchdog then ends
#   8  the directory $work, which is then removed
#   9  the node, on which one backup at a time copies and pauses
: "${work:?}"
root=$1 token=$2 limit=$3 exempt=$4
shift 4
sources=
for _ in $(seq $(($# / 2))); do
    sources="$sources$1
"
    shift
done
for directory; do
    shift
    set -- "$@" ".$(readlink -f "$directory")"
done

write_note() { printf '%-65536s' "$token $*"; }

fail() {
    echo "$*" >&2
    exit 1
}

# No filter matches a bound path, so with one of those this lists all containers.
list_containers() {
    echo "$sources" | grep -q ^/ || for volume in $sources; do set -- "$@" --filter "volume=$volume"; done
    docker ps --quiet "$@"
}

# Prints the IDs of the containers in the state $1 that can write to a volume, and may be paused.
list_writers() {
    users=$(list_containers --filter "status=$1") || return
    format='{{.Id}} /{{index .Config.Labels "com.docker.stack.namespace"}}'
    format=$format'{{range .Mounts}}{{if .RW}} {{if eq .Type "volume"}}{{.Name}}{{else}}{{.Source}}{{end}}{{end}}{{end}}'
    users=$(echo "$users" | xargs -r docker container inspect --format "$format") || return
    echo "$users" | while read -r id stack written; do
        case " $exempt " in *" ${stack#/} "*) continue ;; esac
        printf %s "$sources" | while read -r source; do
            case " $written " in *" $source "*) echo "$id" && break ;; esac
        done
    done
}

# The watchdog resumes the containers in $1/paused after $2 seconds, and when the lock of the pause is released. It does
# both, because a slow engine may pause a container after the limit.
# shellcheck disable=SC2016
watchdog='
trap "" HUP INT TERM
ids=$(cat "$1/paused")
[ -n "$ids" ] || exit 0
resume() {
    for _ in $(seq 300); do
        docker unpause $ids && return
        if paused=$(docker ps --quiet --no-trunc --filter status=paused); then
            echo "$paused" | grep -qF "$ids" || return 0
        fi
        sleep 1
    done
    return 1
}
exec 7<"$1/paused"
flock -w "$2" 7 || { touch "$1/expired"; resume; flock 7; }
resume && rm "$1/paused"
'

# Completes the copy. Fails unless the writers were paused, and the files were unchanged, for the whole time.
copy_paused() {
    xargs -r docker pause <"$work/paused" >/dev/null || return
    since=$(date +%s.%N)
    running=$(list_writers running) && [ -z "$running" ] || return
    list_originals present "$@" && copy_difference "$@" && is_unchanged "$@" || return
    running=$(list_writers running) && [ -z "$running" ] || return
    # A writer that was resumed for a moment may have used mmap, which leaves no trace in the list.
    resumed=$(docker events --since "$since" --until "$(date +%s.%N)" --filter event=unpause --format '{{.Actor.ID}}') ||
        return
    [ -z "$resumed" ] || { users=$(list_containers --all --no-trunc) && ! echo "$users" | grep -qF "$resumed"; }
}

# A task that restarts just then spoils an attempt, which is no reason to have no backup.
copy_moment() {
    copy_live "$@"
    for _ in 1 2 3; do
        write_note copied
        copy_live "$@"
        writers=$(list_writers running 2>"$work/errors") || continue
        [ -z "$writers" ] || write_note pausing "$writers"
        echo "$writers" >"$work/paused"
        exec 7<"$work/paused"
        flock 7
        setsid sh -c "$watchdog" skep-watchdog "$work" "$limit" 7<&- </dev/null >/dev/null 2>&1 &
        is_copied=true
        copy_paused "$@" 2>"$work/errors" || is_copied=false
        exec 7<&-
        wait $! || fail "the engine has not resumed these containers: $writers"
        [ ! -e "$work/expired" ] ||
            fail "the pause has reached its limit of $limit s; raise --max-pause, or give the service a dump command"
        write_note resumed
        if $is_copied; then return; fi
    done
    head -n 3 "$work/errors" >&2
    fail "the files could not be copied at one moment; stop what writes to them during the pause, or use --no-pause"
}

write_archives() {
    exec 9>&-
    for directory; do
        write_note archive
        # tar ends with 1 if a file has changed, which the caller checks.
        archive --create --sparse --warning=no-file-ignored --warning=no-file-changed --directory="$directory" . ||
            [ $? = 1 ]
    done
}

umask 077
mkdir -p "${work%/*}"
exec 9>"${work%/*}.lock"
flock -n 9 || { write_note waiting && flock 9; }
# A power failure leaves a copy, and a killed watchdog leaves paused containers.
for old in "${work%/*}"/*/; do
    if { flock -n 8; } 2>/dev/null 8<"$old"; then
        sh -c "$watchdog" skep-watchdog "$old" 0 >/dev/null 2>&1
        rm -rf "$old"
    fi
done
mkdir -p "$work/copy"
exec 8<"$work"
flock 8
# shellcheck disable=SC2016
setsid flock "$work" sh -c 'sh -c "$2" skep-watchdog "$1" 0; rm -rf "$1"' skep-cleanup "$work" "$watchdog" \
    8<&- 9>&- </dev/null >/dev/null 2>&1 &
# The next volumes need the space at once.
trap 'rm -rf "$work/copy"' EXIT

cd / || exit
users=$(list_containers --all)
reason='a process has begun to write to them; run the command again'
if [ -n "$users" ]; then
    # The reserve is for what the services write meanwhile.
    needed=$(($(du -smc -- "$@" 2>/dev/null | tail -n 1 | cut -f 1) * 11 / 10 + 100))
    free=$(($(df -m --output=avail "$work" | tail -n 1)))
    if [ "$free" -ge "$needed" ]; then
        copy_moment "$@"
        cd "$work/copy" || exit
        write_archives "$@"
        exit
    fi
    reason="a copy needs $needed MiB in $root, which has $free MiB; free some space, or use --no-pause"
    write_note cramped "$needed MiB are needed, and $free MiB are free"
fi
# Files that do not change need no copy.
sync -f -- "$@"
list_originals present "$@" || fail "the files are changing: $reason"
write_archives "$@"
is_unchanged "$@" || fail "the files have changed while they were read: $reason"
