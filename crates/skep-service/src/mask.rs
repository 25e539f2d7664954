//! Hides secrets in values that are shown.

use serde_json::Value;

use crate::routes::RULES_LABEL;

/// Parts of the names of secret variables.
const SECRET: [&str; 7] = ["pass", "pwd", "secret", "token", "key", "credential", "auth"];

/// The container label of services that have values from encrypted files. It is stored in the swarm, because the old
/// values of a change are secret too, and no file has them anymore.
pub(crate) const ENCRYPTED_LABEL: &str = "skep.encrypted-values";

/// Fields that lists of services and tasks show anyway, and that plans must read.
const PUBLIC_FIELDS: [&str; 4] = [
    "TaskTemplate.ContainerSpec.Image",
    "TaskTemplate.Placement.",
    "UpdateConfig.",
    "RollbackConfig.",
];

pub(super) fn has_encrypted_values(spec: &Value) -> bool {
    spec["TaskTemplate"]["ContainerSpec"]["Labels"].get(ENCRYPTED_LABEL).is_some()
}

/// Replaces the texts on one side of a change. Those that the `other` side lacks get a `mark`, so that the sides still differ.
pub(super) fn conceal_value(
    field: &str,
    value: &Value,
    other: Option<&Value>,
    mark: &str,
) -> Value {
    match value {
        _ if PUBLIC_FIELDS.iter().any(|public| field.starts_with(public)) => value.clone(),
        Value::Array(list) => {
            list.iter().map(|one| conceal_value(field, one, other, mark)).collect()
        }
        Value::String(text) => {
            let is_kept = other.and_then(Value::as_array).is_some_and(|all| all.contains(value));
            let name =
                text.split_inclusive('=').next().filter(|_| field.ends_with("ContainerSpec.Env"));
            format!("{}…{}", name.unwrap_or_default(), if is_kept { "" } else { mark }).into()
        }
        _ => value.clone(),
    }
}

/// The text without secrets. Use it before a text is shortened.
///
/// - `DB_PASSWORD=x` becomes `DB_PASSWORD=…` if the name contains pass, pwd, secret, token, key,
///   credential or auth, in upper or lower case.
/// - `https://user:password@host` becomes `https://…@host`. A user name alone may be a token, so it
///   is hidden, too.
pub fn mask_secrets(text: &str) -> String {
    match text.split_once('=') {
        Some((name, _)) if is_secret(name) => format!("{name}=…"),
        _ => without_credentials(text),
    }
}

/// The value of a changed field without secrets.
pub(super) fn mask_value(field: &str, value: &Value) -> Value {
    match value {
        Value::Array(list) => list.iter().map(|one| mask_value(field, one)).collect(),
        // `node.labels.key==a` is not a variable.
        Value::String(_) if field.ends_with(".Constraints") => value.clone(),
        // Rules can have the hashes of passwords, and tokens in headers.
        Value::String(_) if field.strip_prefix("Labels.") == Some(RULES_LABEL) => "…".into(),
        Value::String(text) => match field.rsplit_once(".Options.") {
            // Of a log driver (`splunk-token`), or of a volume (`o: username=a,password=b`).
            Some((_, option)) if is_secret(option) => "…".into(),
            Some(_) => text.split(',').map(mask_secrets).collect::<Vec<_>>().join(",").into(),
            None => mask_secrets(text).into(),
        },
        other => other.clone(),
    }
}

fn is_secret(name: &str) -> bool {
    let lower = name.to_ascii_lowercase();
    // Other texts with an equals sign are URLs and rules of proxies.
    !name.contains([' ', '/', '(']) && SECRET.iter().any(|part| lower.contains(part))
}

fn without_credentials(text: &str) -> String {
    let ends_host = |letter: char| letter.is_whitespace() || "/?#\"'".contains(letter);
    let (mut shown, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once("://") {
        shown.push_str(before);
        shown.push_str("://");
        let host = after.split(ends_host).next().unwrap_or_default();
        rest = match host.rfind('@') {
            Some(at) => {
                shown.push('…');
                &after[at..]
            }
            None => after,
        };
    }
    shown + rest
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn secret_variables_show_only_their_names() {
        for (text, expected) in [
            ("DB_PASSWORD=a=b", "DB_PASSWORD=…"),
            ("ApiKey=", "ApiKey=…"),
            ("--token=abc", "--token=…"),
            ("OAUTH_URL=https://a", "OAUTH_URL=…"),
            ("LEVEL=debug key=a", "LEVEL=debug key=a"),
            ("password", "password"),
            ("https://auth.example/?a=b", "https://auth.example/?a=b"),
        ] {
            assert_eq!(mask_secrets(text), expected);
        }
    }

    #[test]
    fn credentials_in_urls_are_hidden() {
        for (text, expected) in [
            ("DB=postgres://app:p@ss@db:5432/a@b", "DB=postgres://…@db:5432/a@b"),
            ("redis://:a@one,redis://:b@two", "redis://…@one,redis://…@two"),
            ("https://token@host https://host/@a", "https://…@host https://host/@a"),
            ("http://host:80/?mail=a@b", "http://host:80/?mail=a@b"),
            ("a@b://", "a@b://"),
        ] {
            assert_eq!(mask_secrets(text), expected);
        }
    }

    #[test]
    fn driver_options_are_masked_and_constraints_are_not() {
        let shown = |field: &str, value: &str| mask_value(field, &json!([value]))[0].clone();
        assert_eq!(shown("LogDriver.Options.splunk-token", "a"), "…");
        let options = "addr=nas,username=a,password=b";
        let masked = "addr=nas,username=a,password=…";
        assert_eq!(shown("DriverConfig.Options.o", options), masked);
        assert_eq!(shown("Placement.Constraints", "node.labels.key==a"), "node.labels.key==a");
    }
}
