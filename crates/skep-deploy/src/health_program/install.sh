# shellcheck shell=sh
# Installs the program of the automatic health check, completely or not at all: install DIRECTORY SCRIPT SHELL…
# Standard input is the launcher. The first SHELL that exists is copied, with its loader and libraries.
directory=$1 script=$2
shift 2
umask 022
mkdir -p -- "${directory%/*}"
new=$(mktemp -d -- "$directory.XXXXXXXX")
trap 'rm -rf -- "$new"' EXIT
cat >"$new/start"
printf %s "$script" >"$new/check"
for name; do shell=$(command -v "$name") && break; done
cat -- "$shell" >"$new/sh"
# BusyBox chooses its function by the name of its file.
ln -s sh "$new/nc"
for word in $(ldd "$shell"); do
    case $word in
    /*/ld-*) cat -- "$word" >"$new/loader" ;;
    /*) cat -- "$word" >"$new/${word##*/}" ;;
    esac
done
chmod -R 755 "$new"
# With SELinux, containers can only run files of this type. Other systems reject it.
chcon -R -t container_file_t "$new" 2>/dev/null || :
if ! "$new/start" SHELL=sh "$new/loader" --library-path "$new" "$new/sh" -n "$new/check"; then
    echo "cannot run a copy of $shell in ${directory%/*}; give each service with a host name its own healthcheck" >&2
    exit 1
fi
sync "$new"/* 2>/dev/null || sync
# Running tasks have bound a directory that has only lost some files.
mv -T -- "$new" "$directory" 2>/dev/null || mv -f -- "$new"/* "$directory"
