//! Authorizes the machine's key on a host where only the user's own `ssh` can log in: with an SSH
//! agent, or with a key that needs one. Later logins do not need the agent.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
    time::Duration,
};

use skep_process::{ProcessError, Program};
use tokio_util::sync::CancellationToken;

use crate::{
    Access, Command, Guest, GuestError, Obstacle,
    access::{key_options, plain_path},
    command::{for_login_shell, quote},
    login::Login,
};

/// Timeout of a login.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// Adds the line `$1` to the authorized keys.
const ADD: &str = r#"
umask 077
mkdir -p ~/.ssh
file=~/.ssh/authorized_keys
if [ -s "$file" ]; then
    ! grep -qxF -- "$1" "$file" || exit 0
    [ -z "$(tail -c 1 "$file")" ] || echo >>"$file"
fi
printf "%s\n" "$1" >>"$file"
"#;

/// Removes the line `$1`. The file keeps its owner and mode.
const REMOVE: &str = r#"
file=~/.ssh/authorized_keys
[ -f "$file" ] && grep -qxF -- "$1" "$file" || exit 0
left=$(grep -vxF -- "$1" "$file" || :)
if [ -n "$left" ]; then printf "%s\n" "$left" >"$file"; else : >"$file"; fi
"#;

/// Tries to log in with the user's own `ssh`: with `key`, a private or public one, or else with its
/// default keys.
///
/// # Errors
/// [`GuestError::Unreachable`] with ssh's message; [`GuestError::BadUser`],
/// [`GuestError::BadJump`], [`GuestError::Ssh`], [`GuestError::Cancelled`].
pub async fn try_login(
    access: &Access,
    key: Option<&Path>,
    cancel: &CancellationToken,
) -> Result<(), GuestError> {
    run_ssh(access, key, "true", cancel).await
}

/// Authorizes the public key `public` (one line) on the host.
///
/// # Errors
/// As [`try_login`].
pub async fn authorize_key(
    access: &Access,
    key: Option<&Path>,
    public: &str,
    cancel: &CancellationToken,
) -> Result<(), GuestError> {
    let line = format!("sh -euc {} sh {}", quote(ADD), quote(public.trim()));
    run_ssh(access, key, &for_login_shell(&line), cancel).await
}

/// Removes an authorized key from the host.
///
/// # Errors
/// As [`Guest::run`].
pub async fn revoke_key(
    guest: &Guest,
    public: &str,
    cancel: &CancellationToken,
) -> Result<(), GuestError> {
    let remove =
        Command::script("removing the machine's key from the host", REMOVE).arg(public.trim());
    guest.run(&remove, cancel).await.map(drop)
}

async fn run_ssh(
    access: &Access,
    key: Option<&Path>,
    line: &str,
    cancel: &CancellationToken,
) -> Result<(), GuestError> {
    let program = Program::new("ssh")
        .args(ssh_arguments(access, key)?)
        .arg(line)
        .deadline(skep_context::scaled(LOGIN_TIMEOUT));
    let machine = || access.machine.clone();
    let (status, output) = program.run_any(cancel).await.map_err(|source| match source {
        ProcessError::Cancelled { .. } => {
            GuestError::Cancelled { machine: machine(), what: "logging in".into() }
        }
        source => GuestError::Ssh { machine: machine(), source },
    })?;
    if status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(Guest::unreachable(access, Obstacle::from_ssh(&stderr), None))
}

/// This login uses the user's configuration, agent and keys, or a master that they have opened. The host's key must be
/// the pinned one.
fn ssh_arguments(access: &Access, key: Option<&Path>) -> Result<Vec<OsString>, GuestError> {
    let mut words = Vec::from(
        ["-T", "-oControlMaster=no", "-oStrictHostKeyChecking=accept-new"].map(OsString::from),
    );
    if let Some(key) = key {
        words.push("-oIdentitiesOnly=yes".into());
        words.extend(key_options(key));
    }
    // Only a visit is linked there.
    let control =
        if access.control.is_symlink() { plain_path(&access.control)? } else { "none".into() };
    let login = Login::from(&Access { key: PathBuf::new(), ..access.clone() });
    words.extend(login.options_with_control(&control)?);
    words.extend(login.destination());
    Ok(words)
}

/// Earlier name of [`authorize_key`].
#[doc(hidden)]
#[deprecated(note = "use `authorize_key`")]
pub use self::authorize_key as introduce;

/// Earlier name of [`revoke_key`].
#[doc(hidden)]
#[deprecated(note = "use `revoke_key`")]
pub use self::revoke_key as forget;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::tests::access;

    #[test]
    fn the_agent_takes_part_in_this_login_only() {
        let words = |key: Option<&Path>| {
            let words = ssh_arguments(&access("/k"), key).unwrap();
            words.iter().map(|word| word.to_string_lossy().into_owned()).collect::<Vec<_>>()
        };
        let all = words(None).join(" ");
        assert!(!all.contains("IdentityAgent") && !all.contains("-F") && !all.contains("-i "));
        assert!(all.contains("-p 22 -l docker") && all.ends_with("-- 10.1.2.3"), "{all}");
        let one = words(Some(Path::new("/home/ann/.ssh/id.pub"))).join(" ");
        assert!(one.contains("-oIdentitiesOnly=yes -i /home/ann/.ssh/id.pub"), "{one}");
        let usual = access("/k").interactive(false, &[]).unwrap();
        assert!(usual.contains(&"-oIdentityAgent=none".into()));
    }

    #[tokio::test]
    async fn a_key_is_added_once_and_leaves_the_others() {
        let home = tempfile::tempdir().unwrap();
        let file = home.path().join(".ssh/authorized_keys");
        let run = async |script: &str| {
            let sh = Program::new("sh").args(["-euc", script, "sh", "ssh-ed25519 AAAA skep m"]);
            sh.env("HOME", home.path()).run(&CancellationToken::new()).await.unwrap();
            std::fs::read_to_string(&file).unwrap_or_default()
        };
        assert_eq!(run(REMOVE).await, "");
        assert_eq!(run(ADD).await, "ssh-ed25519 AAAA skep m\n");
        assert_eq!(run(REMOVE).await, "");
        std::fs::write(&file, "ssh-rsa BBBB ann").unwrap();
        let both = "ssh-rsa BBBB ann\nssh-ed25519 AAAA skep m\n";
        assert_eq!((run(ADD).await, run(ADD).await), (both.into(), both.into()));
        assert_eq!(run(REMOVE).await, "ssh-rsa BBBB ann\n");
    }
}
