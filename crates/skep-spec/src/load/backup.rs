//! Reads the table `[backup]` and its files.

use std::path::PathBuf;

use skep_access::ClusterError;
use skep_deploy::{
    backups::{BACKUP_STACK, BackupSettings, DEFAULT_MAX_PAUSE, RESTIC_IMAGE, Repository},
    deployment::Deployment,
};
use skep_model::{Events, Reason};
use skep_read::limit;
use skep_service::{schedule::Schedule, stack::Workflow};

use super::{ClusterFile, refuse};
use crate::{file::WrittenBackup, user::UserEnvironment};

const TABLE: &str = "backup";

/// A system's bundle of CAs has about 220 kB. With the other logins and in Base64, it must fit into one secret.
const MAX_BUNDLE: u64 = 300 * 1024;

impl ClusterFile {
    /// Returns whether it has the table `[backup]`.
    #[doc(hidden)]
    pub fn has_backups(&self) -> bool {
        self.document.backup.is_some()
    }

    /// Returns the repository of the table `[backup]`. Reads no Compose file.
    ///
    /// # Errors
    /// [`ClusterError::Request`] if the table is missing or invalid, or one of its files is unreadable.
    #[doc(hidden)]
    pub fn read_repository(&self, user: UserEnvironment<'_>) -> Result<Repository, ClusterError> {
        let missing = || refuse(format!("{} has no table [backup]", self.path.display()));
        let table = self.document.backup.as_ref().ok_or_else(missing)?;
        check_target(table).map_err(|problem| self.refuse_table(TABLE, problem))?;
        let read = |path: &PathBuf| self.read_login_file(TABLE, path, limit::KEY, user);
        let read_bundle = |path: &PathBuf| self.read_login_file(TABLE, path, MAX_BUNDLE, user);
        let key = if table.host_key.is_some() { "SSH_KEY" } else { "AWS_SECRET_ACCESS_KEY" };
        let variables = [
            ("RESTIC_PASSWORD", Some(read(&table.password_file)?)),
            (key, table.key_file.as_ref().map(read).transpose()?),
            ("TARGET_CA", table.ca.as_ref().map(read_bundle).transpose()?),
            ("AWS_ACCESS_KEY_ID", table.access_key_id.clone()),
            ("AWS_DEFAULT_REGION", table.region.clone()),
            ("SSH_HOST_KEY", table.host_key.as_deref().and_then(find_public_key).map(String::from)),
        ];
        let variables =
            Vec::from_iter(variables.into_iter().filter_map(|(name, value)| Some((name, value?))));
        Ok(Repository::new(
            &table.target,
            table.image.as_deref().unwrap_or(RESTIC_IMAGE),
            &variables,
        ))
    }

    /// Returns the file without its stacks and images. A restore creates its machines, and needs none of the secrets
    /// that only the backups may still have.
    #[doc(hidden)]
    #[must_use]
    pub fn without_stacks(mut self) -> Self {
        self.later_stacks.extend(std::mem::take(&mut self.document.stack).into_keys());
        self.document.images.clear();
        self.document.proxy = None;
        self.document.scheduler = None;
        self.document.backup = None;
        self.document.alerts = None;
        self.content = self.document.clone().into();
        self
    }

    /// Returns the stack that takes the backups, if the file has the table.
    pub(super) fn read_backup_stack(
        &self,
        user: UserEnvironment<'_>,
        events: &Events,
    ) -> Result<Option<Deployment>, ClusterError> {
        let Some(table) = &self.document.backup else { return Ok(None) };
        if self.document.stack.contains_key(BACKUP_STACK) {
            return Err(ClusterError::refusal(
                format!("the stack of the backups is called {BACKUP_STACK}"),
                "rename yours",
            ));
        }
        let max_pause =
            table.max_pause.as_deref().map_or(Ok(DEFAULT_MAX_PAUSE), humantime::parse_duration);
        let max_pause = max_pause.ok().filter(|limit| (1..=86_400).contains(&limit.as_secs()));
        let settings = BackupSettings {
            repository: self.read_repository(user)?,
            cron: table.schedule.clone().unwrap_or("0 3 * * *".into()),
            timezone: table.timezone.clone().unwrap_or("UTC".into()),
            keep: table.list_kept(),
            max_pause: max_pause.ok_or_else(|| {
                self.refuse_table(TABLE, "`max-pause` must be a time from 1s to 24h")
            })?,
            heartbeat: table.heartbeat.clone(),
        };
        Schedule::parse(&settings.cron, Some(&settings.timezone))
            .map_err(|problem| self.refuse_table(TABLE, problem))?;
        if settings.keep.is_empty() {
            return Err(self.refuse_table(TABLE, "`keep` must keep at least one backup"));
        }
        let is_url = |text: &str| {
            (text.starts_with("https://") || text.starts_with("http://")) && is_plain(text)
        };
        if !table.heartbeat.as_deref().is_none_or(is_url) {
            return Err(self.refuse_table(TABLE, "`heartbeat` must be an http or https URL"));
        }
        let password = self.read_login_bytes(TABLE, &table.password_file, limit::KEY, user)?;
        if has_inner_return(&password) {
            let text = format!(
                "{} has several lines with carriage returns, which skep removes from the password; restic alone would \
                 not open the backups with that file",
                table.password_file.display()
            );
            events.warn(
                "",
                Reason::new(
                    text,
                    "save the file with LF line endings; the password stays the same".into(),
                ),
            );
        }
        let project = settings.build_project()?;
        Ok(Some(Deployment::new(project, Workflow::default())))
    }
}

/// Returns whether a line other than the last one ends in a carriage return, in UTF-8 or UTF-16.
fn has_inner_return(bytes: &[u8]) -> bool {
    let text = skep_read::plain(bytes.to_vec());
    let narrow = Vec::from_iter(bytes.iter().copied().filter(|byte| *byte != 0));
    text.trim_ascii().contains(&b'\n') && narrow.trim_ascii().contains(&b'\r')
}

/// Returns whether the text after `s3:` has both a host and a bucket. restic takes the first name for the host.
fn has_bucket(location: &str) -> bool {
    let location = location.split_once("//").map_or(location, |(_, rest)| rest);
    location
        .split_once('/')
        .is_some_and(|(host, path)| !host.is_empty() && !path.trim_matches('/').is_empty())
}

const FIND_HOST_KEY: &str = "`ssh-keyscan -t ed25519 HOST` prints it";

/// Swarm would expand braces as a template, and a mount's options cannot have quotation marks.
fn is_plain(text: &str) -> bool {
    !text.contains(|one: char| one.is_control() || "{}\"".contains(one))
}

/// Checks that the table has the login for its kind of target, and no other. The errors do not quote the target, in case
/// it has a password.
fn check_target(table: &WrittenBackup) -> Result<(), String> {
    let target = &table.target;
    let (needed, optional): (&[&str], &[&str]) = match target.split_once(':') {
        _ if !is_plain(target) => return Err("`target` must not have braces or quotation marks".into()),
        _ if target.starts_with('/') => (&[], &[]),
        Some(("s3", rest)) if !has_bucket(rest) => return Err("`target` needs a host and a bucket, as in s3:s3.eu-central-1.amazonaws.com/BUCKET".into()),
        Some(("s3", rest)) if !rest.contains('@') => (&["access-key-id", "key-file"], &["region", "ca"]),
        Some(("sftp", rest)) if rest.split_once('@').is_some_and(|(user, _)| !user.contains(':')) => (&["key-file", "host-key"], &[]),
        _ => return Err("`target` must be s3:HOST/BUCKET, sftp:USER@HOST:PATH or an absolute path, without a password".into()),
    };
    for (key, is_set) in [
        ("access-key-id", table.access_key_id.is_some()),
        ("key-file", table.key_file.is_some()),
        ("host-key", table.host_key.is_some()),
        ("region", table.region.is_some()),
        ("ca", table.ca.is_some()),
    ] {
        match (is_set, needed.contains(&key)) {
            (false, true) if key == "host-key" => {
                return Err(format!("this kind of target needs `{key}`; {FIND_HOST_KEY}"));
            }
            (false, true) => return Err(format!("this kind of target needs `{key}`")),
            (true, false) if !optional.contains(&key) => {
                return Err(format!("this kind of target takes no `{key}`"));
            }
            _ => {}
        }
    }
    match table.host_key.as_deref().is_none_or(|text| find_public_key(text).is_some()) {
        true => Ok(()),
        false => Err(format!(
            "`host-key` must be a type and a key, as in \"ssh-ed25519 AAAA…\"; {FIND_HOST_KEY}"
        )),
    }
}

/// Returns the type and the key, also from a line of `ssh-keyscan`, which begins with the host.
fn find_public_key(text: &str) -> Option<&str> {
    let is_key = |text: &&str| text.split(' ').nth(1).is_some_and(|data| data.starts_with("AAAA"));
    [Some(text), text.split_once(' ').map(|(_, rest)| rest)].into_iter().flatten().find(is_key)
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, fs};

    use skep_deploy::backups::BACKUP_JOB;

    use super::*;

    #[test]
    fn a_host_key_can_be_a_line_of_ssh_keyscan() {
        for text in ["ssh-ed25519 AAAAC3", "[a.example]:23 ssh-ed25519 AAAAC3"] {
            assert_eq!(find_public_key(text), Some("ssh-ed25519 AAAAC3"));
        }
    }

    fn read_stack(keys: &str, password: &[u8]) -> Result<Deployment, ClusterError> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("skep.toml");
        fs::write(directory.path().join("password"), password).unwrap();
        fs::write(&path, format!("[backup]\npassword-file = 'password'\n{keys}")).unwrap();
        // The expanded file must mean the same.
        fs::write(&path, ClusterFile::read(&path)?.to_expanded_text(None).unwrap()).unwrap();
        let user = UserEnvironment { variables: &BTreeMap::new(), home_directory: None };
        Ok(ClusterFile::read(path)?.read_backup_stack(user, &Events::none())?.unwrap())
    }

    #[test]
    fn a_password_is_the_same_in_any_encoding_and_only_in_the_secret() {
        let wide = Vec::from_iter("\u{feff}hunter'ä\r\n".encode_utf16().flat_map(u16::to_le_bytes));
        let [plain, marked, wide, other] =
            ["hunter'ä".as_bytes(), "\u{feff}hunter'ä\n".as_bytes(), &wide, b"other"]
                .map(|password| read_stack("target = '/mnt/$a b'", password).unwrap().project);
        assert_eq!(marked.secrets[0].data, plain.secrets[0].data);
        assert_eq!(wide.secrets[0].data, plain.secrets[0].data);
        assert_ne!(other.secrets[0].data, plain.secrets[0].data);
        let [plain, other] = [plain, other].map(|project| {
            project.services.into_iter().find(|one| one.name == BACKUP_JOB).unwrap().spec
        });
        assert_eq!(other, plain);
        assert!(plain.to_string().contains("TARGET=/mnt/$a b"));
    }

    #[test]
    fn only_returns_between_lines_make_restic_read_another_password() {
        let wide = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
        for same in [b"a\r\n".to_vec(), b"a\nb\n".to_vec(), wide("\u{feff}a\r\n")] {
            assert!(!has_inner_return(&same), "{same:?}");
        }
        for other in [b"a\r\nb\r\n".to_vec(), b"a\rb".to_vec(), wide("\u{feff}a\r\nb")] {
            assert!(has_inner_return(&other), "{other:?}");
        }
    }

    #[test]
    fn a_key_may_be_in_the_home_and_a_ca_may_be_a_bundle() {
        let root = tempfile::tempdir().unwrap();
        let home = root.path().join("home");
        fs::create_dir(&home).unwrap();
        fs::write(home.join("key"), "a").unwrap();
        fs::write(root.path().join("ca"), "a".repeat(250_000)).unwrap();
        let keys =
            "target = 's3://s3.example/b'\naccess-key-id = 'a'\nkey-file = '~/key'\nca = 'ca'";
        let path = root.path().join("skep.toml");
        fs::write(&path, format!("[backup]\npassword-file = '~/key'\n{keys}")).unwrap();
        let user = UserEnvironment { variables: &BTreeMap::new(), home_directory: Some(&home) };
        let stack = ClusterFile::read(path).unwrap().read_backup_stack(user, &Events::none());
        assert_eq!(stack.unwrap().unwrap().project.secrets.len(), 1);
    }

    #[test]
    fn an_invalid_table_is_refused_without_its_password() {
        for (keys, expected) in [
            ("target = 'backups'", "an absolute path"),
            ("target = 's3:https://ann:hunter@s3.example/b'", "without a password"),
            ("target = 'sftp://ann:hunter@host/b'", "without a password"),
            ("target = 's3://shop-backups'", "a host and a bucket"),
            ("target = 's3:https://s3.example/'", "a host and a bucket"),
            ("target = '/{{.Node.ID}}'", "braces"),
            ("target = 's3:s3.example/b'", "needs `access-key-id`"),
            ("target = 'sftp:ann@host:b'\nkey-file = 'password'", "needs `host-key`"),
            (
                "target = 'sftp:ann@host:b'\nkey-file = 'password'\nhost-key = 'SHA256:a'",
                "a type and a key",
            ),
            ("target = 's3:a/b'\nkey-file = 'key.age'\naccess-key-id = 'a'", "`secret-recipients`"),
            ("target = '/b'\nregion = 'a'", "takes no `region`"),
            ("target = '/b'\nkeep = {daily = 0}", "at least one"),
            ("target = '/b'\nmax-pause = '5ms'", "from 1s"),
            ("target = '/b'\nheartbeat = '-O/x'", "https URL"),
            ("target = '/b'\nschedule = '61 * * * *'", "skep.toml: [backup]: "),
            ("target = '/b'\ntimezone = 'Europe/Nowhere'", "Europe/Nowhere"),
        ] {
            let error = read_stack(keys, b"hunter").unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains("hunter"), "{keys}: {error}");
        }
        assert!(
            read_stack("target = '/b'", b"\n").unwrap_err().to_string().contains("has no text")
        );
    }
}
