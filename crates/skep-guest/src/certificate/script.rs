//! Scripts that inspect and change a machine's certificates, and parsers of their output.
//!
//! | system | its own roots | what reads them | the bundle |
//! |---|---|---|---|
//! | skep's guest, Debian, Ubuntu, Alpine | `/usr/local/share/ca-certificates` | `update-ca-certificates` | `/etc/ssl/certs/ca-certificates.crt` |
//! | Fedora, Red Hat | `/etc/pki/ca-trust/source/anchors` | `update-ca-trust` | `/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem` |
//! | Arch | `/etc/ca-certificates/trust-source/anchors` | `update-ca-trust` | `/etc/ca-certificates/extracted/tls-ca-bundle.pem` |
//! | SUSE | `/etc/pki/trust/anchors` | `update-ca-certificates` | `/var/lib/ca-certificates/ca-bundle.pem` |
//! | boot2docker | `/var/lib/boot2docker/certs`, linked at boot | `update-ca-certificates` | as Debian's |

use skep_pki::{CaCertificate, Registry, is_file_name_of};

/// The directory for additional roots in Debian, read by `update-ca-certificates`.
pub const SYSTEM_DIRECTORY: &str = "/usr/local/share/ca-certificates";

/// The directories for additional roots on the supported systems.
const SYSTEM_DIRECTORIES: [&str; 5] = [
    SYSTEM_DIRECTORY,
    "/etc/pki/ca-trust/source/anchors",
    "/etc/ca-certificates/trust-source/anchors",
    "/etc/pki/trust/anchors",
    "/var/lib/boot2docker/certs",
];

/// The parent directory for the roots of single registries. Their directories are named
/// `HOST[:PORT]`.
pub const REGISTRY_DIRECTORY: &str = "/etc/docker/certs.d";

pub(super) fn registry_directory(registry: &Registry) -> String {
    format!("{REGISTRY_DIRECTORY}/{registry}")
}

/// Finds the machine's directory for roots. On skep's own guest this is one test, and starts no
/// program.
///
/// Removed certificates are moved to a directory that no program reads.
macro_rules! with_places {
    ($script:expr) => {
        concat!(
            r#"root=
roots=/usr/local/share/ca-certificates bundle=$root/etc/ssl/certs/ca-certificates.crt kind=debian
aside=
if [ ! -d "$root/var/lib/skep/seed" ]; then
    if [ -d "$root/var/lib/boot2docker" ] && grep -q '^ID="*boot2docker' "$root/etc/os-release"; then
        kind=boot2docker roots=/var/lib/boot2docker/certs
        [ -f "$bundle" ] || bundle=$root/usr/local/etc/ssl/certs/ca-certificates.crt
    elif [ -d "$root/etc/pki/ca-trust/source/anchors" ]; then
        kind=trust roots=/etc/pki/ca-trust/source/anchors aside=/etc/skep/removed
        bundle=$root/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem
    elif [ -d "$root/etc/ca-certificates/trust-source/anchors" ]; then
        kind=trust roots=/etc/ca-certificates/trust-source/anchors aside=/etc/skep/removed
        bundle=$root/etc/ca-certificates/extracted/tls-ca-bundle.pem
    elif [ -d "$root/etc/pki/trust/anchors" ]; then
        kind=debian roots=/etc/pki/trust/anchors aside=/etc/skep/removed
        bundle=$root/var/lib/ca-certificates/ca-bundle.pem
    fi
fi
aside=${aside:-$roots}
"#,
            $script
        )
    };
}
pub(super) use with_places;

/// As [`with_places`], with a function `faults` that compares the bundle with its sources. It prints nothing for an
/// intact bundle, else the numbers of truncated, duplicate and missing certificates.
///
/// Debian's tool builds the bundle from `ca-certificates.conf` and the machine's own directory, so it can be compared
/// completely. For others (p11-kit, which drops duplicates) only truncated and duplicate certificates are detected.
/// Manually added certificates are ignored.
macro_rules! with_check {
    ($script:expr) => {
        with_places!(
            concat!(
                r#"
conf=$root/etc/ca-certificates.conf
distribution() {
    sed -n "/^[^#!]/s|^|$root/usr/share/ca-certificates/|p" "$conf" | tr '\n' '\0' |
        xargs -0 grep -hs '' -- || :
}
sources() {
    local=$root/usr/local/share/ca-certificates
    [ "$kind" != trust ] && [ -s "$conf" ] || return 0
    distribution
    [ ! -d "$local" ] || find -L "$local" -type f -name '*.crt' -exec grep -hs '' -- {} + || :
}
faults() {
    if [ ! -f "$bundle" ]; then
        # Nothing has been gathered yet, or there is nothing that gathers it.
        for file in "$root$roots"/skep-*.crt; do
            [ ! -f "$file" ] || { echo "1 0 0"; break; }
        done
        return 0
    fi
    sources | awk '
        side == "bundle" && FNR == 1 { open = 0 }
        { sub(/\r$/, "") }
        /-----BEGIN [A-Z0-9 ]*CERTIFICATE-----/ { if (open && side != "") cut++; open = 1; block = ""; next }
        /-----END [A-Z0-9 ]*CERTIFICATE-----/ {
            if (side == "") source[block]++
            else if (open) held[block]++
            else cut++
            open = 0
            next
        }
        open { block = block $0 }
        END {
            if (open && side != "") cut++
            for (one in held) if (held[one] > 1 && held[one] > source[one]) twice++
            for (one in source) if (!(one in held)) missing++
            if (cut + twice + missing) print cut + 0, twice + 0, missing + 0
        }' - side=bundle "$bundle"
}
"#,
                $script
            )
        )
    };
}

/// Prints `@ restart` if the engine was started before the last change of the roots. The time of
/// its start is that of its pid file.
macro_rules! engine_age {
    () => {
        r#"
for pid in "$root/run/docker.pid" "$root/var/run/docker.pid"; do
    [ -f "$pid" ] || continue
    for newer in "$bundle" "$root/run/skep-restart-due"; do
        if [ "$newer" -nt "$pid" ]; then echo "@ restart"; break; fi
    done
    break
done
"#
    };
}

/// The same without comparing the certificates, which would take a second with ten machines.
pub(super) const ENGINE_AGE: &str = with_places!(engine_age!());

/// Prints every certificate that skep installed, each after a line `@ PATH TRUSTED`, and pending
/// steps as lines `@ update` and `@ restart`.
///
/// A certificate is trusted if it is in the bundle: the last full line of a certificate is a part
/// of its signature, which no other one has.
pub(super) const STATE: &str = with_check!(concat!(
    r#"
for file in "$root$roots"/skep-*.crt; do
    [ -f "$file" ] || continue
    line=$(tail -n 3 -- "$file" | head -n 1)
    if [ -n "$line" ] && grep -qxF -- "$line" "$bundle"; then trusted=yes; else trusted=no; fi
    echo "@ ${file#"$root"} $trusted"
    cat -- "$file"
    echo
done
for file in "$root"/etc/docker/certs.d/*/skep-*.crt; do
    [ -f "$file" ] || continue
    echo "@ ${file#"$root"} yes"
    cat -- "$file"
    echo
done
for file in "$root$aside"/skep-*.crt.removed; do
    if [ -f "$file" ]; then echo "@ update"; break; fi
done
faults=$(faults)
[ -z "$faults" ] || echo "@ damaged $faults"
"#,
    engine_age!()
));

/// The argument of [`PLACE`] for the system's directory.
pub(super) const SYSTEM: &str = "system";

/// Unpacks an archive of `$2` certificates into the directory `$1`: all of them, or none if the
/// archive is incomplete. `tar` does not notice if it was cut between two files. They are first
/// unpacked into a temporary directory, which no program reads.
pub(super) const PLACE: &str = with_places!(
    r#"
umask 022
if [ "$1" = system ]; then set -- "$root$roots" "$2"; fi
mkdir -p -- "$1"
# Remains of killed scripts: the lock excludes all others.
rm -rf -- "${1%/*}"/.skep-????????
new=$(mktemp -d -- "${1%/*}/.skep-XXXXXXXX")
trap 'rm -rf -- "$new"' EXIT
tar -xf - -m --no-same-owner -C "$new"
set -- "$1" "$2" "$new"/*
if [ $# -ne $(($2 + 2)) ]; then echo "only a part arrived" >&2; exit 1; fi
chmod 644 "$new"/*
mv -f -- "$new"/* "$1"/
"#
);

/// Rebuilds the root bundle from the directory, and deletes the removed certificates.
///
/// Afterwards the bundle is checked: one with incomplete certificates is replaced. If its content
/// has not changed, it keeps its time, so that the engine is not restarted.
///
/// Debian's tool starts four programs for each of 150 certificates, which takes ten seconds on an
/// emulated machine. On skep's own guest, where only skep's certificates change, this script
/// processes all at once.
pub(super) const UPDATE: &str = with_check!(
    r#"
tool=update-ca-certificates
case $kind in
    trust)
        tool=update-ca-trust
        set -- extract
        ;;
    boot2docker)
        # What its boot does.
        links=$root/usr/local/share/ca-certificates/boot2docker
        mkdir -p -- "$links"
        for link in "$links"/skep-*.crt; do [ -e "$link" ] || rm -f -- "$link"; done
        for file in "$root$roots"/skep-*.crt; do
            [ ! -f "$file" ] || ln -sf -- "$file" "$links/${file##*/}"
        done
        if [ -x /usr/local/tce.installed/ca-certificates ]; then
            tool=/usr/local/tce.installed/ca-certificates
            set --
        fi
        ;;
esac
if ! command -v "$tool" >/dev/null; then
    echo "$tool is not there: install the package ca-certificates in the machine" >&2
    exit 1
fi
# Some distributions' versions lack --fresh, and always start over.
update() { "$tool" "$@" >/dev/null || "$tool" >/dev/null; }
gather() {
    [ -d "$root/var/lib/skep/seed" ] && [ -s "$conf" ] && [ ! "$conf" -nt "$bundle" ] || return 1
    for file in "$root/etc/ca-certificates/update.d"/* "$root$roots"/*; do
        case ${file##*/} in '*' | skep-*.crt | skep-*.crt.removed) ;; *) return 1 ;; esac
    done
    certs=${bundle%/*} changed=
    for link in "$certs"/skep-*.pem; do
        if [ -L "$link" ] && [ ! -e "$link" ]; then
            rm -f -- "$link"
            changed=yes
        fi
    done
    for file in "$root$roots"/skep-*.crt; do
        [ -f "$file" ] || continue
        link=${file##*/} link=$certs/${link%.crt}.pem
        if [ ! -e "$link" ] || [ "$file" -nt "$bundle" ]; then
            ln -sf -- "$file" "$link" || return 1
            changed=yes
        fi
    done
    # The links by hash; those that lead nowhere go.
    [ -z "$changed" ] || openssl rehash "$certs" >/dev/null 2>&1 || return 1
    { distribution; grep -hs '' -- "$root$roots"/skep-*.crt || :; } >"$bundle.new" &&
        chmod 644 -- "$bundle.new" && mv -f -- "$bundle.new" "$bundle"
}
old=$bundle.skep-old
[ ! -f "$bundle" ] || cp -p -- "$bundle" "$old"
# One that was killed has left a part, and the tool adds to what it finds.
rm -f -- "$bundle.new"
gather || update "$@"
case $(faults) in
    '') ;;
    *) [ "$kind" = trust ] || set -- --fresh
        rm -f -- "$bundle.new"
        update "$@"
        ;;
esac
set -- $(faults)
has() { grep -qs -e '-----BEGIN' "$1"; }
if [ "${1:-0}" -gt 0 ] || { has "$old" && ! has "$bundle"; }; then
    [ ! -f "$old" ] || mv -f -- "$old" "$bundle"
    echo "$tool leaves certificates that are cut off in ${bundle#"$root"}: is the disk full?" >&2
    exit 1
fi
if cmp -s "$old" "$bundle"; then touch -r "$old" "$bundle"; fi
rm -f -- "$old" "$root$aside"/skep-*.crt.removed
"#
);

/// Moves system roots to a separate directory, so that the next command can finish an interrupted
/// removal. The bundle only includes names that end with `.crt`.
pub(super) const SET_ASIDE: &str = with_places!(
    r#"
mkdir -p -- "$root$aside"
for file; do
    [ ! -f "$root$file" ] || mv -f -- "$root$file" "$root$aside/${file##*/}.removed"
done
"#
);

/// Removes certificates of one registry, and its directory if it is empty then.
pub(super) const REMOVE: &str = r#"
for file; do rm -f -- "$file"; rmdir -- "${file%/*}" 2>/dev/null || :; done
"#;

/// Reloads the service manager's configuration, and restarts the engine.
pub(crate) const RESTART: &str = r#"
if command -v sv >/dev/null && [ -d /etc/service/docker ]; then
    sv -w 90 restart docker
elif [ -d /run/systemd/system ]; then
    systemctl daemon-reload
    # One that failed too often is not started any more.
    systemctl reset-failed docker 2>/dev/null || :
    systemctl restart docker
elif command -v rc-service >/dev/null && [ -d /run/openrc ]; then
    rc-service docker restart 9>&-
elif [ -x /etc/init.d/docker ]; then
    # An engine that it starts must not hold on to our streams. Debian's restarts only what runs.
    /etc/init.d/docker restart </dev/null 9>&- || /etc/init.d/docker start </dev/null 9>&-
else
    echo "nothing that starts the engine was found (runit, systemd, OpenRC, /etc/init.d/docker)" >&2
    exit 1
fi
# An engine that ends while it removes an overlay network leaves the interface behind, and the next one cannot create it
# (moby/libnetwork#1765). Those of the new engine are here only for a moment.
for link in /sys/class/net/vx-??????-?????; do
    index=$(cat "$link/ifindex" 2>/dev/null) || continue
    sleep 2
    [ "$(cat "$link/ifindex" 2>/dev/null)" != "$index" ] || ip link delete "${link##*/}" || :
done
"#;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    pub(super) files: Vec<File>,
    /// The bundle still contains removed roots.
    pub(super) update: bool,
    /// The bundle does not match its sources.
    pub(super) damaged: bool,
    /// The engine was started before the bundle last changed.
    pub(super) restart: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct File {
    /// The registry of its directory; `None` for the system's roots.
    pub(super) registry: Option<Registry>,
    pub(super) path: String,
    pub(super) content: String,
    /// Whether newly started programs trust it.
    pub(super) trusted: bool,
}

impl State {
    /// Whether the bundle is damaged.
    pub(super) fn is_stale(&self) -> bool {
        self.update || self.damaged || self.of(None).any(|file| !file.trusted)
    }

    /// Parses the output of [`STATE`]; unknown lines are ignored.
    pub(super) fn parse(text: &str) -> Self {
        let mut state = Self::default();
        let mut open = false;
        for line in text.lines() {
            let words = line.strip_prefix("@ ").map(|words| words.split(' ').collect::<Vec<_>>());
            match words.as_deref() {
                Some(["update"]) => state.update = true,
                Some(["restart"]) => state.restart = true,
                Some(["damaged", ..]) => state.damaged = true,
                Some([path, trusted]) => {
                    let file = File::at(path, *trusted == "yes");
                    open = file.is_some();
                    state.files.extend(file);
                }
                Some(_) => open = false,
                None if open => {
                    if let Some(file) = state.files.last_mut().filter(|_| !line.is_empty()) {
                        file.content.push_str(line);
                        file.content.push('\n');
                    }
                }
                None => {}
            }
        }
        state
    }

    /// The files of one registry, or of the system's roots.
    pub(super) fn of<'a>(
        &'a self,
        registry: Option<&'a Registry>,
    ) -> impl Iterator<Item = &'a File> {
        self.files.iter().filter(move |file| file.registry.as_ref() == registry)
    }
}

impl File {
    fn at(path: &str, trusted: bool) -> Option<Self> {
        let (directory, _) = path.rsplit_once('/')?;
        let registry = if SYSTEM_DIRECTORIES.contains(&directory) {
            None
        } else {
            Some(directory.rsplit_once('/')?.1.parse().ok()?)
        };
        Some(Self { registry, path: path.to_owned(), content: String::new(), trusted })
    }

    /// Whether the file belongs to the certificate with this fingerprint. The file may be damaged.
    pub(super) fn is_named(&self, fingerprint: &str) -> bool {
        is_file_name_of(self.path.rsplit('/').next().unwrap_or_default(), fingerprint)
    }

    pub(super) fn certificate(&self) -> Option<CaCertificate> {
        CaCertificate::from_pem(&self.content).ok()
    }
}

#[cfg(test)]
mod tests;
