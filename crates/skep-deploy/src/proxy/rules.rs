//! Has the proxy's own Caddy translate the rules of routes, and checks what it has made of them.

use serde_json::{Value, json};
use skep_access::ClusterError;
use skep_service::routes::{
    Route,
    rules::{ALLOWED, find_forbidden, find_placeholder, find_unpaired, split_words},
};
use tokio_util::sync::CancellationToken;

use super::{
    caddy::{Caddy, find_reason},
    table::{Translations, digest_rules},
};

/// None of them reads a file or opens a connection, so none can reach the keys or the admin API.
const HANDLERS: [&str; 7] =
    ["authentication", "encode", "error", "headers", "rewrite", "static_response", "subroute"];

/// `file`, `expression` and `vars` are missing, because they can read files and variables.
const MATCHERS: [&str; 11] = [
    "client_ip",
    "header",
    "header_regexp",
    "host",
    "method",
    "not",
    "path",
    "path_regexp",
    "protocol",
    "query",
    "remote_ip",
];

const SYNTAX_FIX: &str = "correct `rules` in `x-skep-https`; https://caddyserver.com/docs/caddyfile/directives has the syntax";

/// Why rules are refused.
#[derive(Debug, PartialEq)]
struct Fault {
    /// The index of the line.
    line: usize,
    problem: String,
    fix: &'static str,
}

impl Caddy {
    /// Returns the translations that it has already, and those for `routes`.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`] with the line of the first fault.
    pub(super) async fn translate_rules(
        &self,
        routes: &[Route],
        cancel: &CancellationToken,
    ) -> Result<Translations, ClusterError> {
        let mut known = self.config.as_ref().map(|one| one.list_translations()).unwrap_or_default();
        if routes.iter().filter_map(digest_rules).any(|digest| !known.contains_key(&digest)) {
            self.check_release("rules", cancel).await?;
        }
        for route in routes {
            let Some(digest) = digest_rules(route).filter(|one| !known.contains_key(one)) else {
                continue;
            };
            let translated = self.translate(&route.rules, &digest, cancel).await?;
            let translated = translated.map_err(|fault| {
                // A missing brace makes Caddy misread everything after it.
                let Fault { line, problem, fix } = match find_unpaired(&route.rules) {
                    Some((line, problem)) => {
                        Fault { line, problem: problem.into(), fix: SYNTAX_FIX }
                    }
                    None => fault,
                };
                let text =
                    format!("line {} of the rules of {}: {problem}", line + 1, route.service);
                ClusterError::refusal(text, fix)
            })?;
            known.insert(digest, translated);
        }
        Ok(known)
    }

    async fn translate(
        &self,
        rules: &str,
        digest: &str,
        cancel: &CancellationToken,
    ) -> Result<Result<Value, Fault>, ClusterError> {
        // Any client can set the label, so the check of the Compose file is not enough.
        if let Some((line, problem)) = find_forbidden(rules) {
            return Ok(Err(Fault { line, problem, fix: ALLOWED }));
        }
        // The file is outside of the volume. Its name keeps the plans of two colleagues apart.
        let path = format!("/rules-{digest}");
        // Caddy accepts a file that ends inside a block, and reads the directives in it as arguments. Such a block also
        // swallows the second site, which is then missing.
        let site = format!(":80 {{\n{rules}\n}}\n:81 {{\n}}\n");
        self.container.write_private(vec![(path.clone(), site.into())], cancel).await?;
        let mut adapt = vec!["caddy", "adapt", "--adapter", "caddyfile", "--config", &path];
        let adapted = self.container.run_command(json!({"Cmd": adapt}), cancel).await?;
        let Ok(config) = serde_json::from_slice(&adapted.stdout) else {
            return Ok(Err(parse_error(&adapted.output, &path, rules)));
        };
        // A validation starts the modules, so only allowed ones get that far.
        let routes = extract_routes(&config, rules);
        if routes.is_ok() {
            adapt.push("--validate");
            let validated = self.container.run_command(json!({"Cmd": adapt}), cancel).await?;
            if validated.code != 0 {
                return Ok(Err(parse_error(&validated.output, &path, rules)));
            }
        }
        Ok(routes)
    }
}

/// Reads the output of `caddy adapt` for the file at `path`, whose first line opens the site.
fn parse_error(output: &str, path: &str, rules: &str) -> Fault {
    let last = output.lines().rfind(|line| line.starts_with("Error: "));
    let message =
        last.map_or_else(|| find_reason(output), |line| line["Error: ".len()..].to_owned());
    let Some((before, after)) = message.split_once(&format!("{path}:")) else {
        // An error of the validation has no place, but it names the module, and then the value.
        let words = message.rsplit(|one: char| one.is_whitespace() || "'\"`".contains(one));
        let line = words
            .filter(|word| word.len() > 2)
            .find_map(|word| find_line(rules, word.trim_end_matches(':')));
        let cause = message.rsplit_once("provision ").and_then(|(_, rest)| rest.split_once(": "));
        let problem = cause.map_or(&*message, |(_, cause)| cause).into();
        return Fault { line: line.unwrap_or(0), problem, fix: SYNTAX_FIX };
    };
    let rest = after.trim_start_matches(|one: char| one.is_ascii_digit());
    let number: usize = after[..after.len() - rest.len()].parse().unwrap_or(0);
    let problem = match before.strip_suffix(", at ") {
        Some(problem) => problem,
        None => rest.trim_start_matches([':', ' ', '-']),
    };
    let line = number.saturating_sub(2).min(rules.lines().count().saturating_sub(1));
    // Caddy quotes the words that it does not understand, which may be a password.
    match problem.contains("basic_auth") || problem.contains("basicauth") {
        true => refuse_account(line),
        false => Fault { line, problem: problem.into(), fix: SYNTAX_FIX },
    }
}

fn find_line(rules: &str, word: &str) -> Option<usize> {
    rules.lines().position(|line| split_words(line).contains(&word))
}

/// Returns the routes of the first site in a translated Caddyfile, if that has nothing else, and only allowed modules.
fn extract_routes(config: &Value, rules: &str) -> Result<Value, Fault> {
    let routes = &config["apps"]["http"]["servers"]["srv0"]["routes"];
    let mut server = json!({"listen": [":80"]});
    if !routes.is_null() {
        server["routes"] = routes.clone();
    }
    if *config
        != json!({"apps": {"http": {"servers": {"srv0": server, "srv1": {"listen": [":81"]}}}}})
    {
        let known = ["bind", "handle_errors", "log", "tls"].into_iter();
        return Err(match known.filter_map(|word| Some((find_line(rules, word)?, word))).min() {
            Some((_, word)) => refuse_module(word, rules),
            None => Fault {
                line: find_line(rules, "}").unwrap_or(0),
                problem: "rules cannot have sites or settings of their own".into(),
                fix: ALLOWED,
            },
        });
    }
    check_routes(routes, rules)?;
    Ok(if routes.is_null() { json!([]) } else { routes.clone() })
}

fn list_items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn check_routes(routes: &Value, rules: &str) -> Result<(), Fault> {
    // The text has passed this check, but Caddy joins and unquotes its words.
    if let Some(start) = find_placeholder(&routes.to_string()) {
        return Err(refuse_module(start, rules));
    }
    for route in list_items(routes) {
        check_matchers(&route["match"], rules)?;
        for handler in list_items(&route["handle"]) {
            let name = handler["handler"].as_str().unwrap_or_default();
            if !HANDLERS.contains(&name) {
                return Err(refuse_module(name, rules));
            }
            check_routes(&handler["routes"], rules)?;
            check_routes(&handler["errors"]["routes"], rules)?;
            list_items(&handler["providers"]["http_basic"]["accounts"])
                .try_for_each(|account| check_account(account, rules))?;
        }
    }
    Ok(())
}

fn check_matchers(sets: &Value, rules: &str) -> Result<(), Fault> {
    for (name, matcher) in list_items(sets).filter_map(Value::as_object).flatten() {
        match name.as_str() {
            "not" => check_matchers(matcher, rules)?,
            name if !MATCHERS.contains(&name) => return Err(refuse_module(name, rules)),
            _ => {}
        }
    }
    Ok(())
}

/// Caddy accepts a hash of which Compose has replaced a part as a variable, and then admits no user.
fn check_account(account: &Value, rules: &str) -> Result<(), Fault> {
    let hash = account["password"].as_str().unwrap_or_default();
    let is_bcrypt = hash.starts_with("$2") && hash.len() == 60;
    if is_bcrypt || hash.starts_with("$argon2id$") && hash.split('$').count() == 6 {
        return Ok(());
    }
    let user = account["username"].as_str().unwrap_or_default();
    Err(refuse_account(find_line(rules, user).unwrap_or(0)))
}

fn refuse_account(line: usize) -> Fault {
    Fault {
        line,
        problem: "each line in `basic_auth` needs a user's name, and then the complete hash of a password".into(),
        fix: "use the output of `caddy hash-password`, and write each $ as $$ in a Compose file",
    }
}

fn refuse_module(name: &str, rules: &str) -> Fault {
    // These directives have other names than their modules.
    let directives = match name {
        "vars" => &["root", "log_skip", "log_name", "fs"][..],
        _ => &[],
    };
    let mut words = [name].into_iter().chain(directives.iter().copied());
    let (line, word) =
        words.find_map(|word| Some((find_line(rules, word)?, word))).unwrap_or((0, name));
    Fault { line, problem: format!("`{word}` is not allowed in rules"), fix: ALLOWED }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn create_site(routes: &Value) -> Value {
        json!({"apps": {"http": {"servers": {"srv0": {"listen": [":80"], "routes": routes}, "srv1": {"listen": [":81"]}}}}})
    }

    #[test]
    fn a_forbidden_module_is_found_at_any_depth() {
        let rules = "encode\nroot /data\n@a not file\ntemplates\nann $2a";
        let account =
            json!({"http_basic": {"accounts": [{"username": "ann", "password": "$2a$14"}]}});
        for (route, line) in [
            (json!({"handle": [{"handler": "encode"}]}), None),
            (json!({"handle": [{"handler": "vars"}]}), Some(1)),
            (json!({"match": [{"not": [{"file": {}}]}]}), Some(2)),
            (json!({"handle": [{"handler": "templates"}]}), Some(3)),
            (json!({"handle": [{"handler": "authentication", "providers": account}]}), Some(4)),
            (json!({"handle": [{"handler": "static_response", "body": "{file./a}"}]}), Some(0)),
        ] {
            let nested = json!([{"handle": [{"handler": "subroute", "routes": [route]}]}]);
            for routes in [json!([route]), nested] {
                let found = extract_routes(&create_site(&routes), rules);
                assert_eq!(found.err().map(|fault| fault.line), line, "{routes}");
            }
        }
    }

    #[test]
    fn anything_beside_the_routes_is_refused() {
        let mut config = create_site(&json!([]));
        config["logging"] = json!({});
        let fault = extract_routes(&config, "encode\nlog").unwrap_err();
        assert_eq!((fault.line, fault.problem.as_str()), (1, "`log` is not allowed in rules"));
    }

    #[test]
    fn an_error_of_caddy_gets_the_line_of_the_rules() {
        let rules = "encode\nheadr a\n@a client_ip 10.0.0.x";
        for (output, line, problem) in [
            ("Error: /r:3: unrecognized directive: headr", 1, "unrecognized directive: headr"),
            (
                "{}\nError: parsing 'encode': wrong count, at /r:2",
                0,
                "parsing 'encode': wrong count",
            ),
            ("Error: unexpected EOF, at /r:5", 2, "unexpected EOF"),
            (
                "Error: loading: provision http.matchers.client_ip: invalid IP address: '10.0.0.x'",
                2,
                "invalid IP address: '10.0.0.x'",
            ),
        ] {
            assert_eq!(
                parse_error(output, "/r", rules),
                Fault { line, problem: problem.into(), fix: SYNTAX_FIX }
            );
        }
    }

    #[test]
    fn no_error_repeats_a_password() {
        let output =
            "Error: parsing caddyfile tokens for 'basic_auth': wrong count after 'horse', at /r:3";
        assert_eq!(
            parse_error(output, "/r", "basic_auth {\nann correct horse\n}"),
            refuse_account(1)
        );
    }

    proptest! {
        /// The stage `fuzz` repeats this test with new input.
        #[test]
        fn any_rules_error_names_a_line_that_exists(output in r"(Error: |/r:|, at |[0-9]{1,25}|provision |: |\n|.){0,12}") {
            prop_assert!(parse_error(&output, "/r", "encode\nabort").line < 2);
        }
    }
}
