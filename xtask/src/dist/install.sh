#!/bin/sh
# Installs skep from a release, upgrades it, or removes it: sh install.sh --help
#
# Needs a POSIX shell, curl or wget, tar, and sha256sum or shasum. Files are only replaced after the
# archive was downloaded, verified, unpacked beside them and tried. All code is in functions, so a
# script that was cut off in transit does nothing.
set -eu

# Address of the release's files, set by `cargo xtask dist --url`.
release=''

usage() {
    cat <<'END'
Install or upgrade skep

Usage: install.sh [OPTIONS]

Options:
  --prefix DIRECTORY      Directory to install to [default: ~/.local]
  --from URL|DIRECTORY    Release to install [default: this script's] [env: SKEP_RELEASES]
  --uninstall             Remove skep from the prefix
  --force                 Replace a newer version, or uninstall despite existing clusters
  --help                  Print help

To use a proxy, set https_proxy=http://HOST:PORT.
END
}

fail() { # MESSAGE FIX
    printf 'error: %s\n  fix: %s\n' "$1" "$2" >&2
    exit 1
}

note() { # MESSAGE FIX
    printf 'note: %s\n  fix: %s\n' "$1" "$2"
}

has() { command -v "$1" >/dev/null 2>&1; }

main() {
    prefix='' from=${SKEP_RELEASES:-$release} force='' task=install
    while [ $# -gt 0 ]; do
        case $1 in
            --prefix | --from)
                [ -n "${2:-}" ] || fail "$1 needs a value" 'see install.sh --help'
                if [ "$1" = --prefix ]; then prefix=$2; else from=$2; fi
                shift
                ;;
            --uninstall) task=uninstall ;;
            --force) force=yes ;;
            -h | --help) usage && return ;;
            *) fail "unknown option $1" 'see install.sh --help' ;;
        esac
        shift
    done
    if [ -z "$prefix" ]; then
        [ -n "${HOME:-}" ] || fail 'HOME is not set' 'name a directory with --prefix'
        prefix=$HOME/.local
    fi
    case $prefix in /*) ;; *) prefix=$PWD/$prefix ;; esac
    prefix=${prefix%/}
    # Files of an installation, one a line, relative to the prefix.
    list=$prefix/lib/skep/files
    work='' stage=''
    trap 'rm -rf "$work" "$stage"' EXIT
    trap 'exit 130' INT
    trap 'exit 143' TERM HUP
    $task
}

install() {
    from=${from%/}
    [ -n "$from" ] || fail 'this script belongs to no release' \
        'name one: install.sh --from URL|DIRECTORY'
    case $from in
        *://*@*) fail 'the URL contains a password, which other users of this host could read' \
            "write it to ~/.netrc, and remove it from the URL" ;;
        http://* | https://*) has curl || has wget || fail 'neither curl nor wget is installed' \
            "install one of them, or download the release and use --from DIRECTORY" ;;
        *) [ -d "$from" ] || fail "release not found: $from is neither a directory nor an http URL" \
            'check --from and SKEP_RELEASES' ;;
    esac
    has sha256sum || has shasum || fail 'sha256sum is not installed' 'install coreutils'
    is_writable "$prefix" || fail "cannot write to $prefix" \
        'run this script as root, or choose another directory with --prefix'

    work=$(mktemp -d) || fail 'cannot create a temporary directory' 'free disk space, or set TMPDIR'
    get SHA256SUMS "$work/SHA256SUMS" || explain SHA256SUMS
    choose
    version=${name#skep-} version=${version%"-$target.tar.gz"}
    old=$("$prefix/bin/skep" --version 2>/dev/null) || old=''
    old=${old#skep }
    if [ -z "$force" ] && is_newer "$old" "$version"; then
        fail "skep $old is installed, which is newer than $version" \
            'use a newer release, or --force (an older skep refuses the data of a newer one)'
    fi

    cache=${XDG_CACHE_HOME:-${HOME:-$work}/.cache}/skep
    # The name contains the checksum, so that only parts of the same file are continued.
    archive=$cache/$name.$(printf %.16s "$sum")
    mkdir -p "$cache" || fail "cannot write to $cache" 'set XDG_CACHE_HOME to another directory'
    download
    unpack
    replace
    rm -f "$cache"/skep-*.tar.gz.*
    rmdir "$cache" 2>/dev/null || :
    report
}

# Sets `name`, `sum` and `target` of the archive for this platform.
choose() {
    system=$(uname -s)
    case $system/$(uname -m) in
        Linux/x86_64 | Linux/amd64 | Darwin/x86_64) machine=x86_64 ;;
        Linux/aarch64 | Linux/arm64 | Darwin/arm64) machine=aarch64 ;;
        *) fail "skep does not run on $(uname -sm)" \
            'use Linux or macOS on x86_64 or aarch64, for example in a virtual machine' ;;
    esac
    if [ "$system" = Darwin ]; then
        # Under Rosetta, uname reports x86_64, but the machines are ARM.
        [ "$(sysctl -n hw.optional.arm64 2>/dev/null)" != 1 ] || machine=aarch64
        targets=$machine-apple-darwin
    else
        # The dynamic binary needs glibc 2.28; the static one runs everywhere.
        glibc=$(getconf GNU_LIBC_VERSION 2>/dev/null) || glibc=''
        targets=$machine-unknown-linux-musl
        if [ -n "$glibc" ] && ! is_newer 2.28 "${glibc#glibc }"; then
            targets="$machine-unknown-linux-gnu $targets"
        fi
    fi
    for target in $targets; do
        line=$(awk -v target="$target" '
            { sub(/^\*/, "", $2) }
            $1 ~ /^[0-9a-f]+$/ && length($1) == 64 && $2 ~ ("^skep-[0-9][0-9A-Za-z.+-]*-" target "[.]tar[.]gz$") {
                print $1, $2
                exit
            }' "$work/SHA256SUMS")
        sum=${line% *} name=${line#* }
        [ -z "$line" ] || return 0
    done
    fail "SHA256SUMS of the release has no checksum of an archive for $system on $machine" \
        'use another release, or build skep from its sources'
}

# Whether version $1 is newer than $2. A pre-release (1.0.0-rc.1) is older than its release.
is_newer() {
    awk -v a="$1" -v b="$2" 'BEGIN {
        split(a, x, "-"); split(b, y, "-")
        n = split(x[1], p, "."); m = split(y[1], q, ".")
        for (i = 1; i <= n || i <= m; i++) if (p[i] + 0 != q[i] + 0) exit !(p[i] + 0 > q[i] + 0)
        if (x[2] == "" || y[2] == "") exit !(a != "" && x[2] == "" && y[2] != "")
        exit !(x[2] > y[2])
    }'
}

# Whether a directory can be written to, or created.
is_writable() {
    place=$1
    while [ ! -e "$place" ]; do place=$(dirname "$place"); done
    [ -d "$place" ] && [ -w "$place" ]
}

# Writes a file of the release to $2, or the rest of it. Returns the status of curl or wget.
get() {
    status=0
    if [ -d "$from" ]; then
        cp "$from/$1" "$2" 2>"$work/log" || status=$?
    elif has curl; then
        # An https address must not redirect to http.
        case $from in https:*) allowed='=https' ;; *) allowed='=http,https' ;; esac
        curl --fail --silent --show-error --location --proto "$allowed" --netrc-optional \
            --connect-timeout 30 --speed-limit 1 --speed-time 60 \
            --continue-at - --output "$2" "$from/$1" 2>"$work/log" || status=$?
    else
        # Not --tries: BusyBox ignores the short option, and does not know the long one.
        wget -nv -t 1 -T 60 -c -O "$2" "$from/$1" 2>"$work/log" || status=$?
    fi
    return "$status"
}

# Ends with the reason why `get` failed.
explain() {
    reason="cannot download $from/$1: $(grep . "$work/log" | tail -n 1)"
    case $status/$(cat "$work/log") in
        *[Nn]o\ space* | 23/*) fail "$reason" "free disk space at ${cache:-$work}, then run this script again" ;;
        60/* | *ertificate*) fail "$reason" \
            "install the proxy's CA certificate on this host, or set CURL_CA_BUNDLE=FILE" ;;
        *404* | *'No such file'*) fail "$reason" 'check --from and SKEP_RELEASES, or use another release' ;;
    esac
    proxy=${https_proxy:-${HTTPS_PROXY:-${http_proxy:-${all_proxy:-${ALL_PROXY:-}}}}}
    if [ -n "$proxy" ]; then
        fail "$reason" 'check the proxy in https_proxy and http_proxy, then run this script again to continue'
    fi
    fail "$reason" 'run this script again to continue; behind a proxy, set https_proxy=http://HOST:PORT first'
}

size() { if [ -f "$1" ]; then wc -c <"$1"; else echo 0; fi; }

digest() { if has sha256sum; then sha256sum; else shasum -a 256; fi; }

is_verified() { [ -f "$archive" ] && [ "$(digest <"$archive" | cut -d ' ' -f 1)" = "$sum" ]; }

# Downloads the archive, continues after each interruption, and verifies it.
download() {
    attempts=0
    until is_verified; do
        attempts=$((attempts + 1))
        before=$(size "$archive")
        if get "$name" "$archive"; then
            is_verified && return
            rm -f "$archive"
            # A server that cannot continue a file may have sent all of it again.
            [ "$before" -gt 0 ] || fail "the checksum of $name is wrong: the file is truncated or was changed" \
                'run this script again, or use another release'
        elif [ "$attempts" -ge 20 ] || [ "$status" = 23 ] || grep -q 'No space' "$work/log"; then
            explain "$name"
        elif [ "$before" -gt 0 ] && { [ "$status" = 33 ] || [ "$status" = 22 ] || [ "$status" = 8 ]; }; then
            # The server cannot continue this file.
            rm -f "$archive"
        elif [ "$(size "$archive")" -le "$before" ]; then
            explain "$name"
        fi
    done
}

# Unpacks the archive in the prefix's file system, and tries the program.
unpack() {
    mkdir -p "$prefix" && stage=$(mktemp -d "$prefix/.skep-XXXXXX") || fail "cannot write to $prefix" \
        'free disk space, or choose another directory with --prefix'
    tar -xzof "$archive" -C "$stage" 2>"$work/log" || fail \
        "cannot unpack skep to $prefix: $(grep . "$work/log" | head -n 1)" \
        'free disk space, or choose another directory with --prefix'
    new=$stage/${name%.tar.gz}
    said=$("$new/bin/skep" --version 2>&1) || fail "skep does not run on this host: $said" \
        'use another release; if the prefix is mounted with noexec, choose another one'
    cp "$new/lib/skep/files" "$work/files" || fail "$name has no list of its files" 'use another release'
}

# Replaces the installed files, the program last. Only renames happen here, after all directories
# were checked.
replace() {
    while read -r file; do
        is_writable "$prefix/${file%/*}" && [ ! -d "$prefix/$file" ] || fail \
            "cannot write $prefix/${file#./}" 'correct its permissions, or choose another directory with --prefix'
    done <"$work/files"
    if [ -f "$list" ]; then cp "$list" "$work/old"; else : >"$work/old"; fi
    while read -r file; do
        [ -d "$prefix/${file%/*}" ] || mkdir -p "$prefix/${file%/*}"
        mv -f "$new/$file" "$prefix/$file"
    done <"$work/files"
    # Files of the old version that the new one does not have.
    awk 'NR == FNR { new[$0]; next } !($0 in new)' "$work/files" "$work/old" >"$work/gone"
    delete "$work/gone"
}

# Deletes the listed files of the prefix.
delete() {
    while read -r file; do
        case $file in *..*) ;; ./*) rm -f "$prefix/$file" ;; esac
    done <"$1"
}

report() {
    case $old in
        '') echo "installed skep $version to $prefix" ;;
        "$version") echo "installed skep $version to $prefix again" ;;
        *) echo "upgraded skep in $prefix from $old to $version" ;;
    esac
    echo "  next: skep doctor"
    if [ "$prefix" = "${HOME:-}/.local" ]; then where=''; else where=" --prefix '$prefix'"; fi
    echo "  undo: sh '$prefix/lib/skep/install.sh' --uninstall$where"
    found=$(command -v skep) || found=''
    case :$PATH: in
        *":$prefix/bin:"*)
            [ "$found" = "$prefix/bin/skep" ] || note "\`skep\` runs $found, which is first on the PATH" \
                "remove it, or put $prefix/bin first"
            ;;
        *) note "$prefix/bin is not on the PATH" "export PATH=\"$prefix/bin:\$PATH\"    # also in the shell's profile" ;;
    esac
}

uninstall() {
    [ -f "$list" ] || fail "this script has not installed skep to $prefix" \
        'name the directory with --prefix; packages are removed with apt or dnf'
    is_writable "$prefix/lib/skep" && is_writable "$prefix/bin" || fail "cannot write to $prefix" \
        'run this script as root'
    clusters=$("$prefix/bin/skep" ls --quiet 2>/dev/null) || clusters=''
    if [ -n "$clusters" ] && [ -z "$force" ]; then
        fail "clusters exist: $(echo "$clusters" | tr '\n' ' ')" \
            'delete them with skep down --name CLUSTER, or keep them with --force'
    fi
    work=$(mktemp -d)
    cp "$list" "$work/files"
    delete "$work/files"
    rmdir "$prefix/lib/skep" "$prefix/share/doc/skep" 2>/dev/null || :
    echo "removed skep from $prefix"
}

main "$@"
