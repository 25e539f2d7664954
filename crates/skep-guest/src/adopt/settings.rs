//! Configures a host's engine: a TLS address besides its own socket, and options.
//!
//! | system | TLS files | addresses and options | variables |
//! |---|---|---|---|
//! | with systemd | `/etc/skep/tls` | `daemon.json`, and a drop-in that takes them off the command line | a file |
//! | with OpenRC, or scripts | `/etc/skep/tls` | `daemon.json` | a file |
//! | boot2docker | `/var/lib/boot2docker` | its profile | its profile |
//!
//! The variables are in `/etc/skep/environment`, which the drop-in, or a block in `/etc/conf.d/docker` or
//! `/etc/default/docker`, reads. Like `daemon.json` it may contain passwords, so other users cannot read it.
//!
//! All files arrive in one archive and are installed one by one; identical files are skipped. A marker is written
//! before the first change and removed once the engine has loaded the new settings, so that the next command
//! completes an interrupted one.

use secrecy::{ExposeSecret, SecretString};
use serde_json::{Map, Value};
use tokio_util::sync::CancellationToken;

use super::{
    AdoptError, Damage, HostFacts, Init, Owner,
    daemon::{self, DAEMON},
    environment, flags, name,
    paths::HostPaths,
    profile, unit,
};
use crate::{
    Command, Guest,
    certificate::{RESTART_SCRIPT, remove_all},
    file::{Member, build_archive},
    restart::run_restart,
};

/// Installs an archive's files below the root directory `$1`, except identical ones: the first `$3` names of `$4…`,
/// in order; removes the files named after them. Prints the changes. `$2` is the directory of skep's own files.
///
/// The first adoption keeps a copy of each existing file. The copies of those beside skep's directory, which only
/// boot2docker has, return at the release; all others are merged, and get the permissions of their copies.
const PLACE: &str = r#"
root=$1 state=$2 count=$3
shift 3
umask 077
mkdir -p -- "$root$state"
chmod 755 "$root$state"
# Remains of killed scripts: the lock excludes all others.
rm -rf -- "$root$state"/.new-????????
new=$(mktemp -d -- "$root$state/.new-XXXXXXXX")
trap 'rm -rf -- "$new"' EXIT
tar -xpf - -m --no-same-owner -C "$new"
left=$count
for file; do
    [ "$left" -gt 0 ] || break
    left=$((left - 1))
    if [ ! -f "$new$file" ]; then echo "only a part arrived" >&2; exit 1; fi
done
replaced=$root$state/replaced
# This file is the first that is installed.
if [ ! -f "$root$state/owner.json" ]; then
    mkdir -p -- "$replaced"
    for file; do
        if [ -f "$root$file" ]; then cp -p -- "$root$file" "$replaced/${file##*/}"; fi
    done
fi
# What the engine does not read needs no restart.
mark() {
    case ${1##*/} in
        owner.json | before.json) ;;
        *) : >"$root$state/restart-due" ;;
    esac
    echo "$1"
}
replace() {
    cp -p -- "$1" "$2.skep-new"
    mv -f -- "$2.skep-new" "$2"
}
left=$count
for file; do
    path=$root$file old=$replaced/${file##*/}
    if [ "$left" -le 0 ]; then
        if [ "${file%/*}" = "${state%/*}" ] && [ -f "$old" ]; then
            if ! cmp -s -- "$old" "$path"; then mark "$file"; replace "$old" "$path"; fi
        elif [ -e "$path" ]; then
            mark "$file"
            rm -f -- "$path"
        fi
        continue
    fi
    left=$((left - 1))
    if [ -L "$path" ]; then path=$(readlink -f -- "$path"); fi
    [ -f "$old" ] || old=$path
    if [ -f "$old" ]; then
        # Permissions that the file did not have are not added.
        mode=$((0$(stat -c %a -- "$new$file") & 0$(stat -c %a -- "$old")))
        chmod -- "$(printf %o "$mode")" "$new$file"
    fi
    if ! cmp -s -- "$new$file" "$path"; then
        mark "$file"
        (umask 022; mkdir -p -- "${path%/*}")
        replace "$new$file" "$path"
    fi
    chmod -- "$(stat -c %a -- "$new$file")" "$path"
done
"#;

/// Removes skep's own files in `$2` below the root directory `$1`. Revokes engine access that skep
/// granted to users.
const FORGET: &str = r#"
root=$1 state=$2
if [ -f "$root$state/joined" ]; then
    while read -r user; do
        gpasswd -d "$user" docker >/dev/null 2>&1 || delgroup "$user" docker >/dev/null 2>&1 || :
    done <"$root$state/joined"
fi
rmdir -- "$root/etc/systemd/system/docker.service.d" 2>/dev/null || :
rm -rf -- "$root$state"
"#;

/// The certificates for the engine's TLS address.
#[derive(Debug, Clone)]
pub struct Tls {
    /// The certificate of the CA that signs trusted clients, as PEM.
    pub ca: String,
    /// The engine's certificate, as PEM.
    pub certificate: String,
    /// Its key, as PEM.
    pub key: SecretString,
}

/// The settings of a host's engine.
#[derive(Debug, Clone)]
pub struct Settings {
    pub owner: Owner,
    /// The TLS port. With 0, the engine listens for no other host, and its TLS files are removed.
    pub port: u16,
    /// New TLS files; `None` keeps the existing ones.
    pub tls: Option<Tls>,
    /// Variables of the engine's environment, `KEY=VALUE`.
    pub env: Vec<String>,
    /// Options by their names in `daemon.json`.
    pub options: Map<String, Value>,
}

#[derive(Debug, Clone)]
struct File {
    path: String,
    mode: u32,
    content: SecretString,
}

impl File {
    fn new(path: impl Into<String>, content: impl Into<String>) -> Self {
        Self { path: path.into(), mode: 0o644, content: SecretString::from(content.into()) }
    }

    /// A file that only root can read.
    fn private(path: impl Into<String>, content: impl Into<String>) -> Self {
        Self { mode: 0o600, ..Self::new(path, content) }
    }
}

/// Files to install and to remove.
#[derive(Debug, Clone, Default)]
struct FileChanges {
    files: Vec<File>,
    gone: Vec<String>,
}

impl FileChanges {
    /// The arguments of [`PLACE`] after the first.
    fn arguments(&self, paths: HostPaths) -> Vec<String> {
        let mut arguments = vec![paths.state.to_owned(), self.files.len().to_string()];
        arguments.extend(self.files.iter().map(|file| file.path.clone()));
        arguments.extend(self.gone.iter().cloned());
        arguments
    }

    fn archive(&self) -> Vec<u8> {
        build_archive(self.files.iter().map(|file| Member {
            name: file.path.trim_start_matches('/'),
            mode: file.mode,
            bytes: file.content.expose_secret().as_bytes(),
        }))
    }
}

/// Writes changed settings. Returns whether the engine needs a restart, also from an earlier run.
///
/// # Errors
/// [`AdoptError::Damaged`], [`AdoptError::Option`], [`AdoptError::NoInit`] before anything is touched;
/// as [`Guest::run`].
pub async fn apply(
    guest: &Guest,
    found: &HostFacts,
    settings: &Settings,
    cancel: &CancellationToken,
) -> Result<bool, AdoptError> {
    let change = plan_changes(guest.machine(), found, settings)?;
    let place = Command::exclusive("writing the engine's settings", PLACE)
        .arg("")
        .args(change.arguments(found.paths()))
        .stdin(change.archive());
    let changed = guest.run(&place, cancel).await?.text();
    let own = ["/owner.json", "/before.json"];
    let matters = |path: &str| !own.iter().any(|own| path.ends_with(own));
    Ok(found.restart_due || changed.lines().any(matters))
}

/// Restarts the engine to load its settings. Does not wait for it.
///
/// # Errors
/// As [`Guest::run`].
pub async fn restart_for_settings(
    guest: &Guest,
    found: &HostFacts,
    cancel: &CancellationToken,
) -> Result<(), AdoptError> {
    let script = format!("{RESTART_SCRIPT}\nrm -f -- \"$1/restart-due\"\n");
    let restart = Command::exclusive("restarting the engine", script).arg(found.paths().state);
    Ok(run_restart(guest, restart, cancel).await?)
}

/// Restores a host's state from before its adoption: the engine's settings, CA certificates and
/// files. The engine stays, and is restarted.
///
/// # Errors
/// [`AdoptError::Damaged`] before anything is changed; as [`Guest::run`].
pub async fn release(
    guest: &Guest,
    found: &HostFacts,
    cancel: &CancellationToken,
) -> Result<(), AdoptError> {
    let change = plan_release(guest.machine(), found)?;
    let paths = found.paths();
    let place = Command::exclusive("restoring the engine's settings", PLACE)
        .arg("")
        .args(change.arguments(paths))
        .stdin(change.archive());
    let changed = guest.run(&place, cancel).await?.text();
    let roots = remove_all(guest, cancel).await?;
    name::give_back(guest, found, cancel).await?;
    let restarted = if found.engine.is_some() && (!changed.is_empty() || roots || found.restart_due)
    {
        restart_for_settings(guest, found, cancel).await
    } else {
        Ok(())
    };
    // Markers go last, so that an interrupted release can be repeated. If the engine does not
    // start, its owner must repair it; the host is released anyway.
    let forget = Command::exclusive("removing skep's files", FORGET).args(["", paths.state]);
    guest.run(&forget, cancel).await?;
    restarted
}

fn plan_changes(
    machine: &str,
    found: &HostFacts,
    settings: &Settings,
) -> Result<FileChanges, AdoptError> {
    let paths = found.paths();
    let mut change = FileChanges::default();
    let owner = serde_json::to_string_pretty(&settings.owner).unwrap_or_default();
    change.files.push(File::new(format!("{}/owner.json", paths.state), format!("{owner}\n")));
    if let Some(tls) = &settings.tls {
        change.files.push(File::private(paths.key, tls.key.expose_secret()));
        change.files.push(File::new(paths.ca, &*tls.ca));
        // Written last, so that an interrupted step is repeated.
        change.files.push(File::new(paths.certificate, &*tls.certificate));
    }
    if found.system.has_profile() {
        let text = profile::write(settings.port, &settings.env, &settings.options);
        let text = text.map_err(|unfit| AdoptError::Option {
            machine: machine.to_owned(),
            option: unfit.option,
            reason: unfit.reason,
        })?;
        change.files.push(File::private(profile::PROFILE, text));
        return Ok(change);
    }
    let Some(init) = found.init else {
        let (machine, system) = (machine.to_owned(), found.name.clone());
        return Err(AdoptError::NoInit { machine, system });
    };
    let damaged =
        |reason| AdoptError::Damaged { machine: machine.to_owned(), path: DAEMON.into(), reason };
    let (text, before) = (found.daemon.as_deref(), found.before.as_deref());
    let mut hosts = daemon::hosts_of(text, before).map_err(damaged)?;
    hosts.extend(found.unit.hosts.iter().cloned());
    let mut wanted = settings.options.clone();
    wanted.insert("hosts".into(), daemon::listen_addresses(settings.port, &hosts).into());
    if settings.port == 0 {
        change.gone.extend([paths.key, paths.certificate, paths.ca].map(str::to_owned));
    } else {
        wanted.insert("tlsverify".into(), true.into());
        wanted.insert("tlscacert".into(), paths.ca.into());
        wanted.insert("tlscert".into(), paths.certificate.into());
        wanted.insert("tlskey".into(), paths.key.into());
    }
    check_flags(machine, found, &wanted)?;
    add_flags(found, &mut wanted);
    let merged = daemon::merge(text, before, &wanted).map_err(damaged)?;
    change.files.push(File::private(format!("{}/before.json", paths.state), merged.before));
    change.files.push(File::private(DAEMON, merged.text));
    let path = format!("{}/environment", paths.state);
    let path = if settings.env.is_empty() {
        change.gone.push(path);
        None
    } else {
        change.files.push(File::private(&*path, environment::format_variables(&settings.env)));
        Some(path)
    };
    match (init, found.unit.drop_in(&wanted, path.as_deref())) {
        (Init::Systemd, Some(text)) => change.files.push(File::new(unit::DROP_IN, text)),
        (Init::Systemd, None) => change.gone.push(unit::DROP_IN.into()),
        (Init::Openrc | Init::Runit | Init::Sysv, _) => {
            change.files.extend(variables_file(found, init, path.as_deref()));
        }
    }
    Ok(change)
}

/// The host's script of variables with another block of skep, if it changes.
fn variables_file(found: &HostFacts, init: Init, path: Option<&str>) -> Option<File> {
    let name = variables_of(init);
    let old = variables_text(found, name);
    let new = environment::with_block(old, path);
    (new != old).then(|| File::new(format!("/etc/{name}/docker"), new))
}

/// The variables and options of a host's engine that [`apply`] has written; `None` where they cannot be told from its
/// owner's.
pub fn written(found: &HostFacts) -> Option<(Vec<String>, Map<String, Value>)> {
    const ALWAYS: [&str; 5] = ["hosts", "tlsverify", "tlscacert", "tlscert", "tlskey"];
    let mut options = daemon::own_settings(found.before.as_deref()?).ok()?;
    options.retain(|key, _| !ALWAYS.contains(&key.as_str()));
    let env = match (&found.environment, found.init?) {
        (Some(text), _) => environment::parse_variables(text),
        // An earlier release has written them.
        (None, Init::Systemd) => found.unit_variables.own.clone(),
        (None, init) => environment::in_block(variables_text(found, variables_of(init))),
    };
    Some((env, options))
}

fn plan_release(machine: &str, found: &HostFacts) -> Result<FileChanges, AdoptError> {
    let mut change = FileChanges::default();
    if found.system.has_profile() {
        let paths = found.paths();
        let files = [profile::PROFILE, paths.ca, paths.certificate, paths.key];
        change.gone.extend(files.map(str::to_owned));
        return Ok(change);
    }
    let (text, before) = (found.daemon.as_deref(), found.before.as_deref());
    match daemon::give_back(text, before) {
        Ok(Some(text)) => change.files.push(File::new(DAEMON, text)),
        Ok(None) => change.gone.push(DAEMON.into()),
        Err(reason) => {
            let (machine, path) = (machine.to_owned(), DAEMON.into());
            return Err(AdoptError::Damaged { machine, path, reason });
        }
    }
    change.gone.push(unit::DROP_IN.into());
    if let Some(init) = found.init.filter(|init| *init != Init::Systemd) {
        change.files.extend(variables_file(found, init, None));
    }
    Ok(change)
}

/// The directory in `/etc` with the file of the engine's environment variables.
fn variables_of(init: Init) -> &'static str {
    match init {
        Init::Openrc => "conf.d",
        Init::Systemd | Init::Runit | Init::Sysv => "default",
    }
}

fn variables_text<'a>(found: &'a HostFacts, name: &str) -> &'a str {
    let file = found.variables.iter().find(|file| file.0 == name);
    file.map_or("", |file| file.1.as_str())
}

/// An engine does not start if an option is set both on its command line and in its file. skep does
/// not change flags in files of variables.
fn check_flags(
    machine: &str,
    found: &HostFacts,
    wanted: &Map<String, Value>,
) -> Result<(), AdoptError> {
    for (path, command) in found.flags() {
        if let Some((key, _)) = flags::remove(&command, wanted).0.first() {
            let reason = Damage::Flag(format!("--{}", flags::flag_name(key)));
            return Err(AdoptError::Damaged { machine: machine.to_owned(), path, reason });
        }
    }
    Ok(())
}

/// Adds the values of repeatable flags, such as labels, on the engine's command line to the same
/// options in `daemon.json`: the drop-in removes these flags.
fn add_flags(found: &HostFacts, wanted: &mut Map<String, Value>) {
    let command = found.unit.command.as_deref().unwrap_or_default();
    let options = wanted.clone();
    for (key, value) in flags::remove(command, &options).0 {
        match wanted.get_mut(key) {
            Some(Value::Array(all)) if key != "hosts" && all.iter().all(Value::is_string) => {
                let value = Value::from(value);
                if !all.contains(&value) {
                    all.push(value);
                }
            }
            Some(Value::Object(all)) if key == "log-opts" => {
                let (name, value) = value.split_once('=').unwrap_or((&value, ""));
                all.entry(name).or_insert_with(|| value.into());
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests;
