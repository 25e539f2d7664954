# shellcheck shell=sh
# Keeps a copy of directories up to date, as rsync would, which nodes lack. It needs the function `archive`.
# The copy is $work/copy. Lists end each entry with a NUL, so that a name can have any character.
: "${work:?}"
export LC_ALL=C

# Writes a sorted list: list_files FILE PREFIX ARGUMENTS_OF_FIND…
# An entry has the PREFIX, the type, the number of links, the size, the modification time and the path.
list_files() {
    list=$work/$1 prefix=$2
    shift 2
    find "$@" ! -type s \( -type d -printf "${prefix}d - - - %p\\0" -o -printf "$prefix%y %n %s %T@ %p\\0" \) \
        >"$list" && sort -z -T "$work" -o "$list" "$list"
}

# Lists originals, with inodes and change times: list_originals FILE ARGUMENTS_OF_FIND…
list_originals() {
    name=$1
    shift
    list_files "$name" '%i:%C@ ' "$@"
}

strip_inodes() { cut -z -d ' ' -f 2- | sort -z -T "$work"; }

# Removes from the copy what is not in the list `valid`.
prune_copy() (
    cd "$work/copy" && list_files copied '' "$@" &&
        comm -z -23 "$work/copied" "$work/valid" | cut -z -d ' ' -f 5- | xargs -0 -r rm -rf --
)

# Makes the copy equal to the list `present`. It only keeps the files that are unchanged since the list `settled`.
copy_difference() {
    strip_inodes <"$work/present" >"$work/wanted" || return
    {
        comm -z -12 "$work/settled" "$work/present"
        sed -z -n '/^[^ ]* d /p' "$work/present"
    } | strip_inodes >"$work/valid" || return
    # The removal of a hard link makes its siblings invalid. tar only links the files that it copies together.
    prune_copy "$@" && prune_copy "$@" || return
    # All directories are copied again, without their contents, for their times and modes.
    comm -z -12 "$work/copied" "$work/valid" | sed -z '/^d /d' | comm -z -13 - "$work/wanted" |
        cut -z -d ' ' -f 5- | sort -z -T "$work" >"$work/missing" || return
    rm -f "$work/read"
    { archive --create --sparse --no-recursion --null --files-from="$work/missing" && touch "$work/read"; } |
        archive --extract --ignore-zeros --preserve-permissions --delay-directory-restore --warning=no-timestamp \
            --directory="$work/copy" && [ -e "$work/read" ]
}

# Copies directories that are in use. Files may change or vanish meanwhile, which the next copy corrects.
copy_live() {
    (cd "$work/copy" && mkdir -p -- "$@")
    touch "$work/settled"
    # Timestamps are coarse, so a file that has just changed can change again and keep its time.
    recently=$(($(date +%s) - 2))
    # A write through mmap only changes a file's time if the page was clean.
    sync -f -- "$@"
    list_originals next "$@" ! -newerct "@$recently" 2>/dev/null || sort -z -T "$work" -o "$work/next" "$work/next"
    list_originals present "$@" 2>/dev/null || sort -z -T "$work" -o "$work/present" "$work/present"
    copy_difference "$@" 2>/dev/null || true
    mv "$work/next" "$work/settled"
}

# Succeeds if no original has changed since the list `present`.
is_unchanged() {
    list_originals after "$@" && [ "$(sha256sum <"$work/present")" = "$(sha256sum <"$work/after")" ]
}
