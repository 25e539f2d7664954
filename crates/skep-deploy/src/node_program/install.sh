# shellcheck shell=sh
# Installs the program of the nodes, completely or not at all: install DIRECTORY HEALTH-DIRECTORY REVISION SIZE
# Standard input is the compressed program. With a SIZE of 0, the node has it already.
program=$1/skep-node health=$2 revision=$3
umask 022
mkdir -p -- "$1"
new=$(mktemp -- "$1/.new.XXXXXXXX")
trap 'rm -f -- "$new"' EXIT
if [ "$4" != 0 ]; then
    gzip -d >"$new"
    chmod 755 "$new"
    found=$("$new" revision) || :
    if ! [ "$found" -ge "$revision" ] 2>/dev/null; then
        echo "the program does not run in $1, or its revision is below $revision" >&2
        exit 1
    fi
    sync "$new" 2>/dev/null || sync
    # A colleague with a newer skep may have been quicker.
    [ "$("$program" revision 2>/dev/null || echo 0)" -gt "$revision" ] || mv -f -- "$new" "$program"
fi

# Stored services start the health check as `start`, and running tasks have bound its directory.
mkdir -p -- "$health"
cp -- "$program" "$health/.new.$$"
sync "$health/.new.$$" 2>/dev/null || sync
# With SELinux, containers can only run files of this type. Other systems reject it.
chcon -R -t container_file_t "$health" 2>/dev/null || :
mv -f -- "$health/.new.$$" "$health/start"
# Earlier releases install their own check unless they find these names.
for name in check loader sh; do ln -sf start "$health/$name"; done
rm -f -- "$health/nc" "$health"/*.so*
