//! What the text of a route's rules shows without Caddy, which alone translates them.

use std::collections::BTreeSet;

use super::Route;

/// The limit for the rules of one route, in bytes.
pub const MAX_LENGTH: usize = 64 << 10;

/// The advice for a rule that is not allowed.
pub const ALLOWED: &str = "use only basic_auth, header, request_header, encode, rewrite, uri, redir, respond, abort and error, \
                           also inside handle, handle_path and route";

/// The beginnings of the placeholders that read the proxy's files and variables.
const PLACEHOLDERS: [&str; 4] = ["{$", "{env.", "{file.", "{system."];

/// The directives that users are likely to try. The check of the translation finds all others, but needs a running proxy.
const REFUSED: [&str; 6] =
    ["import", "file_server", "try_files", "reverse_proxy", "php_fastcgi", "forward_auth"];

/// The directives that concern particular paths, so that the rest of a host name does not need them.
const OF_PATHS: [&str; 3] = ["rewrite", "uri", "redir"];

/// Returns the first forbidden placeholder in a text.
pub fn find_placeholder(text: &str) -> Option<&'static str> {
    PLACEHOLDERS.into_iter().find(|start| text.contains(start))
}

/// Returns the index of the first line with a forbidden directive or placeholder, and a description of that.
///
/// Caddy resolves `import` and `{$NAME}` before it translates, so only the text shows them.
pub fn find_forbidden(rules: &str) -> Option<(usize, String)> {
    rules.lines().enumerate().find_map(|(index, line)| {
        if let Some(start) = find_placeholder(line) {
            return Some((index, format!("the placeholder `{start}…}}` is not allowed in rules")));
        }
        let words = split_words(line);
        let after_braces = words.windows(2).filter(|pair| ["{", "}"].contains(&pair[0]));
        let mut directives = words.first().into_iter().chain(after_braces.map(|pair| &pair[1]));
        let refused = directives.find(|word| REFUSED.contains(word))?;
        Some((index, format!("`{refused}` is not allowed in rules")))
    })
}

/// Returns the words of a line, without quotes, and without a comment at its start.
pub fn split_words(line: &str) -> Vec<&str> {
    let words = line.split(|one: char| one.is_whitespace() || "\"`\u{feff}".contains(one));
    let is_comment = line.trim_start().starts_with('#');
    words.filter(|word| !is_comment && !word.is_empty()).collect()
}

/// Returns the index and the words of each line that has some, except the lines of heredocs.
fn list_statements(rules: &str) -> impl Iterator<Item = (usize, Vec<&str>)> {
    let mut heredoc = None;
    rules.lines().map(split_words).enumerate().filter(move |(_, words)| {
        let (Some(first), Some(last)) = (words.first(), words.last()) else { return false };
        let is_text = heredoc.is_some();
        heredoc = match heredoc {
            Some(marker) => (*first != marker).then_some(marker),
            None => last.strip_prefix("<<"),
        };
        !is_text
    })
}

/// Returns the index of a line whose brace or quote seems to lack its partner, and a description of that. It only explains
/// why Caddy has not understood rules, because it knows too little of their syntax to refuse any.
pub fn find_unpaired(rules: &str) -> Option<(usize, &'static str)> {
    let mut open = Vec::new();
    for (index, words) in list_statements(rules) {
        for word in words {
            match word {
                "{" => open.push(index),
                "}" if open.pop().is_none() => return Some((index, "this `}` closes no block")),
                _ => {}
            }
        }
    }
    let mut lines = rules.lines().map(|line| line.matches('"').count() % 2);
    let has_open_quote = lines.clone().sum::<usize>() % 2 == 1;
    let quote = lines.position(|odd| odd == 1).filter(|_| has_open_quote);
    let quote = quote.map(|index| (index, "this quote is not closed"));
    quote.or(open.pop().map(|index| (index, "this `{` is not closed")))
}

/// Returns the directives in rules, also those inside of `handle`, `handle_path` and `route`. It is a summary for messages.
pub fn list_directives(rules: &str) -> BTreeSet<&str> {
    let mut directives = BTreeSet::new();
    // For each open block, whether its lines are directives.
    let mut blocks = Vec::new();
    for (_, words) in list_statements(rules) {
        let first = words[0];
        let is_group = ["handle", "handle_path", "route"].contains(&first);
        let is_name = first.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
        if is_name && !is_group && !blocks.contains(&false) {
            directives.insert(first);
        }
        if first == "}" {
            blocks.pop();
        }
        blocks.extend((words.last() == Some(&"{")).then_some(is_group));
    }
    directives
}

fn format_list<'d>(directives: impl IntoIterator<Item = &'d &'d str>) -> String {
    Vec::from_iter(directives.into_iter().map(|one| format!("`{one}`"))).join(", ")
}

impl Route {
    /// Returns whether its rules ask visitors for a password.
    pub fn has_password(&self) -> bool {
        list_directives(&self.rules).iter().any(|one| ["basic_auth", "basicauth"].contains(one))
    }

    /// Returns a warning if `other` serves another path of one of its host names without some of its rules.
    #[doc(hidden)]
    pub fn warn_of_other_path(&self, other: &Self) -> Option<String> {
        let host = self.hosts.iter().find(|host| other.hosts.contains(host))?;
        let mut lacking = &list_directives(&self.rules) - &list_directives(&other.rules);
        lacking.retain(|one| !OF_PATHS.contains(one));
        lacking.first()?;
        Some(format!(
            "https://{host}{} goes to {}, which lacks these rules of {}: {}",
            other.path,
            other.service,
            self.service,
            format_list(&lacking)
        ))
    }

    /// Returns a sentence if a rollback to the `earlier` version of the route removes or changes some of its rules.
    #[doc(hidden)]
    pub fn describe_lost_rules(&self, earlier: &Self) -> Option<String> {
        let kept = BTreeSet::from_iter(earlier.rules.lines().map(split_words));
        let mut lines = self.rules.lines().map(split_words);
        lines.find(|words| !words.is_empty() && !kept.contains(words))?;
        let url = format!("https://{}{}", self.hosts[0], self.path);
        let removed = &list_directives(&self.rules) - &list_directives(&earlier.rules);
        Some(match removed.is_empty() {
            true => format!("the rollback replaces the rules of {url} with earlier ones"),
            false => {
                format!("the rollback removes these rules of {url}: {}", format_list(&removed))
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    const PASSWORD: &str = "basic_auth {\n  ann $2a$04$abc\n}\n";

    fn create_route(service: &str, path: &str, rules: &str) -> Route {
        let labels = json!({"skep.https.hosts": "a", "skep.https.port": "80", "skep.https.path": path, "skep.https.rules": rules});
        Route::of_spec(&json!({"Name": service, "Labels": labels})).unwrap()
    }

    #[test]
    fn what_caddy_resolves_first_is_found_in_the_text() {
        for (rules, line) in [
            ("encode\n\timport /data/x", Some(1)),
            ("\"import\" x", Some(0)),
            ("handle { import x", Some(0)),
            ("encode\r\nrespond {$HOME}", Some(1)),
            ("header A {file./data/key}", Some(0)),
            ("# import x\nrewrite /import /b", None),
        ] {
            assert_eq!(find_forbidden(rules).map(|(index, _)| index), line, "{rules}");
        }
    }

    #[test]
    fn only_directives_are_listed() {
        let rules = format!(
            "@a path /a\nroute {{\n{PASSWORD}}}\nrespond @a <<END\nwe are\nEND 503\nencode"
        );
        assert_eq!(list_directives(&rules), ["basic_auth", "encode", "respond"].into());
    }

    #[test]
    fn a_missing_partner_is_found() {
        for (rules, line) in [
            ("encode\nheader {\nA b\nbasic_auth {\nann x\n}", Some(1)),
            ("encode\n}\nheader {", Some(1)),
            ("header A \"b\"\nrespond \"soon 503", Some(1)),
            ("respond <<END\n}\nEND\nheader A {host}", None),
        ] {
            assert_eq!(find_unpaired(rules).map(|(index, _)| index), line, "{rules}");
        }
    }

    #[test]
    fn another_path_without_a_rule_gets_a_warning() {
        let web = create_route("web", "/", &format!("{PASSWORD}rewrite /a /b"));
        let warn = |rules| web.warn_of_other_path(&create_route("api", "/api", rules));
        let expected = "https://a/api goes to api, which lacks these rules of web: `basic_auth`";
        assert_eq!([warn("encode").as_deref(), warn(PASSWORD).as_deref()], [Some(expected), None]);
    }

    #[test]
    fn a_rollback_that_loses_a_line_gets_a_warning() {
        let present = create_route("web", "/", PASSWORD);
        let warn = |rules: &str| present.describe_lost_rules(&create_route("web", "/", rules));
        assert_eq!(
            warn("").unwrap(),
            "the rollback removes these rules of https://a: `basic_auth`"
        );
        assert!(warn(&PASSWORD.replace("ann", "bob")).unwrap().contains("replaces"));
        assert_eq!(warn(&format!("encode\n{PASSWORD}")), None);
    }

    proptest! {
        /// The stage `fuzz` repeats this test with new input.
        #[test]
        fn any_rules_show_their_import(before in r#"([{}"`a#é ]{0,4}\r?\n){0,4}"#, space in "[ \t\u{a0}]{0,2}", quote in "[\"`]?") {
            let rules = format!("{before}{space}{quote}import{quote} x");
            prop_assert_eq!(find_forbidden(&rules).map(|(index, _)| index), Some(before.lines().count()));
            prop_assert!(find_unpaired(&rules).is_none_or(|(index, _)| index < rules.lines().count()));
            prop_assert!(list_directives(&rules).iter().all(|one| rules.contains(one)));
        }
    }
}
