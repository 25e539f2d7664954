//! Removes secrets from texts that leave this host.

use std::{fs, path::Path};

use regex::bytes::{NoExpand, Regex};
use skep_read::limit;

/// What stands in place of a secret.
const REMOVED: &str = "[removed]";

/// Names of variables, fields and headers with secrets: `AWS_SECRET_ACCESS_KEY`, `DB_PASS`.
const NAMES: &str = r#"(?:pass(?:w|p|_|\b)|secret|token|apikey|[_-](?:key|pwd|auth)|credential|authorization|"auth")\w*"#;

/// Secrets that are known by their form. Groups stay.
fn secret_patterns() -> [String; 8] {
    [
        // The engine's events have the commands of health checks and the labels of containers, which can use decrypted variables.
        r"(?s-u)( container exec_(?:create|start): ).*?( [0-9a-f]{64} \()".into(),
        r"(?-u)( [0-9a-f]{64} \().*(, name=[^,]*).*, skep\.encrypted-values=true.*(\))".into(),
        r"(?-u)()AGE-SECRET-KEY-[A-Z0-9-]+".into(),
        r"(?s-u)()-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*PRIVATE KEY-----|\z)"
            .into(),
        r"(?-u)()SWM(?:TKN|KEY)-[A-Za-z0-9+/=-]+".into(),
        // A user name alone may be a token.
        r#"(?-u)(://)[^\s/?"']+(@)"#.into(),
        // Up to the next space. Punctuation at the end belongs to the text around it.
        format!(r#"(?i-u)({NAMES}["']?\s*[=:]\s*["']?(?:bearer |basic )?)[^\s"]*[^\s"',;}}]"#),
        // In quotes, up to the closing one: `"DB_PASS=a b"`, `"password": "a b"`.
        format!(r#"(?i-u)("[^"\s=]*{NAMES}=|{NAMES}["']?\s*[=:]\s*")(?:[^"\\\n]|\\.)+"#),
    ]
}

/// Shorter lines of a key file could be part of any text.
const MIN_KEY_LINE: usize = 20;

/// Removes secrets: those of a store, and those that are known by their form.
pub(super) struct Secrets {
    forms: Vec<Regex>,
    /// A line of any key in the store.
    keys: Option<Regex>,
}

impl Secrets {
    /// The secrets of the store at `root`.
    pub(super) fn of_store(root: &Path) -> Self {
        let mut lines = Vec::new();
        for part in ["certs", "clusters"] {
            collect_key_lines(&root.join(part), &mut lines);
        }
        lines.sort();
        lines.dedup();
        let keys = lines.iter().map(|line| regex::escape(line)).collect::<Vec<_>>().join("|");
        let compiled = |form: &str| Regex::new(form).ok();
        Self {
            forms: secret_patterns().iter().filter_map(|form| compiled(form)).collect(),
            keys: (!keys.is_empty()).then(|| compiled(&keys)).flatten(),
        }
    }

    /// The text without secrets.
    pub(super) fn redact(&self, text: &[u8]) -> Vec<u8> {
        let mut text = text.to_vec();
        if let Some(keys) = &self.keys {
            text = keys.replace_all(&text, NoExpand(REMOVED.as_bytes())).into_owned();
        }
        for form in &self.forms {
            text = form
                .replace_all(&text, format!("${{1}}{REMOVED}${{2}}${{3}}").as_bytes())
                .into_owned();
        }
        text
    }
}

/// Adds the lines of all private keys below a directory.
fn collect_key_lines(directory: &Path, lines: &mut Vec<String>) {
    let Ok(entries) = fs::read_dir(directory) else { return };
    for path in entries.flatten().map(|entry| entry.path()) {
        if path.is_dir() && !path.is_symlink() {
            collect_key_lines(&path, lines);
        } else if let Ok(text) = skep_read::text(&path, limit::RECORD)
            && text.contains("PRIVATE KEY-----")
        {
            let of_key = |line: &&str| line.len() >= MIN_KEY_LINE && !line.starts_with('-');
            lines.extend(text.lines().filter(of_key).map(str::to_owned));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn redact(text: &str) -> String {
        let secrets = Secrets::of_store(Path::new("/nonexistent"));
        assert_eq!(secrets.forms.len(), secret_patterns().len());
        String::from_utf8(secrets.redact(text.as_bytes())).unwrap()
    }

    #[test]
    fn events_lose_the_commands_and_labels_that_can_have_decrypted_values() {
        let id = "0a".repeat(32);
        let event = format!(
            "1 container exec_start: ping\n-a hunter {id} (a=hunter, name=web, skep.encrypted-values=true, z=hunter)\n"
        );
        let other = format!("2 container die {id} (exitCode=1, name=db)\n");
        assert_eq!(
            redact(&(event + &other)),
            format!("1 container exec_start: [removed] {id} ([removed], name=web)\n{other}")
        );
    }

    #[test]
    fn secrets_are_known_by_their_form() {
        insta::assert_snapshot!(redact(
            "docker swarm join --token SWMTKN-1-4abc-9xyz 10.0.0.2:2377\n\
             unlock: SWMKEY-1-a+/b=\n\
             proxy http://ann:hunter2@proxy:3128 and http://proxy:3128\n\
             MYSQL_ROOT_PASSWORD=hunter2 LANG=C {\"auth\": \"aHVudGVyMg==\"}\n\
             Authorization: Bearer hunter2\n\
             AWS_SECRET_ACCESS_KEY=hunter/2+ SECRET_KEY=hunter,2;3 DB_PASS=hunter&2 MYSQL_PWD=hunter2 LANG=C\n\
             [\"DB_PASS=hunter 2\", \"LANG=C\"] {\"password\": \"hunter \\\"2\", \"token\": null, \"a\": 1}\n\
             -----BEGIN PRIVATE KEY-----\nhunter2\n-----END PRIVATE KEY-----\n\
             invalid token, the password is wrong"
        ), @r#"
        docker swarm join --token [removed] 10.0.0.2:2377
        unlock: [removed]
        proxy http://[removed]@proxy:3128 and http://proxy:3128
        MYSQL_ROOT_PASSWORD=[removed] LANG=C {"auth": "[removed]"}
        Authorization: Bearer [removed]
        AWS_SECRET_ACCESS_KEY=[removed] SECRET_KEY=[removed] DB_PASS=[removed] MYSQL_PWD=[removed] LANG=C
        ["DB_PASS=[removed]", "LANG=C"] {"password": "[removed]", "token": [removed], "a": 1}
        [removed]
        invalid token, the password is wrong
        "#);
    }

    #[test]
    fn keys_of_the_store_are_known_line_by_line() {
        let store = tempfile::tempdir().unwrap();
        let machine = store.path().join("clusters/a/machines/b");
        fs::create_dir_all(&machine).unwrap();
        let key = "-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEIHhhbXBsZQ\n-----END PRIVATE KEY-----\n";
        fs::write(machine.join("id"), key).unwrap();
        let secrets = Secrets::of_store(store.path());
        let text = secrets.redact(b"read MC4CAQAwBQYDK2VwBCIEIHhhbXBsZQ, and more");
        assert_eq!(text, b"read [removed], and more");
    }
}
