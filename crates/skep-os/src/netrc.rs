//! Logins for servers, in the format of `~/.netrc` as curl reads it (ftp(1), "The .netrc file").

use secrecy::SecretString;

/// The logins of a `.netrc` file.
#[derive(Debug, Clone, Default)]
pub struct Netrc(Vec<Login>);

#[derive(Debug, Clone, Default)]
pub(crate) struct Login {
    /// `None` for the entry `default`.
    host: Option<String>,
    pub(crate) user: String,
    pub(crate) password: SecretString,
}

impl Netrc {
    /// Parses the file's text. Ignores comments, macros and unknown words.
    pub fn parse(text: &str) -> Self {
        let mut logins = Vec::<Login>::new();
        let mut words = split_words(text).into_iter();
        while let Some(keyword) = words.next() {
            match (keyword.as_str(), logins.last_mut()) {
                ("machine", _) => {
                    let host = Some(words.next().unwrap_or_default());
                    logins.push(Login { host, ..Login::default() });
                }
                ("default", _) => logins.push(Login::default()),
                ("login", Some(login)) => login.user = words.next().unwrap_or_default(),
                ("password", Some(login)) => {
                    login.password = words.next().unwrap_or_default().into();
                }
                ("account", _) => drop(words.next()),
                _ => {}
            }
        }
        Self(logins)
    }

    /// Returns the login for a host. The entry `default` is only for the host that the user has named, so that a
    /// redirect cannot send it elsewhere.
    pub(crate) fn find_login(&self, host: &str, is_named_by_user: bool) -> Option<&Login> {
        let is_for_host =
            |login: &&Login| login.host.as_ref().is_some_and(|own| own.eq_ignore_ascii_case(host));
        let find_default = || self.0.iter().find(|login| is_named_by_user && login.host.is_none());
        self.0.iter().find(is_for_host).or_else(find_default)
    }
}

/// Splits at white space outside double quotes, and omits comment lines and macros.
fn split_words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut lines = text.lines().map(str::trim);
    while let Some(line) = lines.next() {
        if line.split_whitespace().next() == Some("macdef") {
            // A macro ends at an empty line.
            lines.find(|line| line.is_empty());
        } else if !line.starts_with('#') {
            let mut characters = line.chars();
            words.extend(std::iter::from_fn(|| read_word(&mut characters)));
        }
    }
    words
}

fn read_word(characters: &mut std::str::Chars<'_>) -> Option<String> {
    let first = characters.find(|character| !character.is_whitespace())?;
    if first != '"' {
        let rest = characters.take_while(|character| !character.is_whitespace());
        return Some(std::iter::once(first).chain(rest).collect());
    }
    let quoted = std::iter::from_fn(|| match characters.next()? {
        '"' => None,
        '\\' => characters.next(),
        other => Some(other),
    });
    Some(quoted.collect())
}

#[cfg(test)]
mod tests {
    use secrecy::ExposeSecret as _;

    use super::*;

    #[test]
    fn a_login_is_found_by_its_host() {
        let netrc = Netrc::parse(
            "# machine hive.example login old\n\
             macdef init\nmachine hive.example login macro\n\n\
             machine Hive.example\n\tlogin bee\n\tpassword \"ho \\\"ney\"\n\
             machine nest.example account default login wasp password #default\n\
             default login anonymous password guest\n",
        );
        let find = |host, is_named| {
            let login = netrc.find_login(host, is_named)?;
            Some((login.user.as_str(), login.password.expose_secret()))
        };
        assert_eq!(find("hive.example", false), Some(("bee", "ho \"ney")));
        assert_eq!(find("nest.example", true), Some(("wasp", "#default")));
        assert_eq!(find("other.example", true), Some(("anonymous", "guest")));
        assert_eq!(find("other.example", false), None);
        assert!(!format!("{netrc:?}").contains("guest"));
    }
}
