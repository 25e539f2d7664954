//! Files with variables for Compose files, such as `.env`. They have quotes, comments and references to other
//! variables. Source: "Env_file format" in the Compose specification.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use super::{
    fault::{Fault, Place, StackError},
    interpolate::{Environment, Unset, VariableError, substitute_text},
    secret_sources::SecretSources,
};

/// The name of the file that `docker compose` reads by default.
pub(super) const DEFAULT_NAME: &str = ".env";

/// The variable with the active profiles, separated by commas. `*` stands for all.
pub(super) const PROFILES_VARIABLE: &str = "COMPOSE_PROFILES";

/// Returns the variables for [`Project::load`](super::Project::load), and warnings. `environment` takes precedence
/// over `env_files`, and a later file over an earlier one. Unless `profiles` is empty, it replaces `COMPOSE_PROFILES`.
///
/// # Errors
/// [`StackError::Files`] if a file is unreadable or invalid. It does not quote values, which may be secrets.
pub fn collect_variables(
    environment: &BTreeMap<String, String>,
    env_files: &[PathBuf],
    profiles: &[String],
) -> Result<(BTreeMap<String, String>, Vec<String>), StackError> {
    let mut warnings = Vec::new();
    let secrets = SecretSources::default();
    let variables =
        collect_with_secrets(environment, env_files, profiles, &secrets, &mut warnings)?;
    Ok((variables, warnings))
}

pub(super) fn collect_with_secrets(
    environment: &BTreeMap<String, String>,
    env_files: &[PathBuf],
    profiles: &[String],
    secrets: &SecretSources,
    warnings: &mut Vec<String>,
) -> Result<BTreeMap<String, String>, StackError> {
    let variables = read_variables(&Environment::new(environment, secrets), env_files, warnings);
    let mut variables = variables.map_err(|fault| StackError::Files { faults: vec![fault] })?;
    if !profiles.is_empty() {
        variables.insert(PROFILES_VARIABLE.to_owned(), profiles.join(","));
    }
    Ok(variables)
}

/// Returns the variables of `outer`, and those of `files` that it lacks. Messages omit the text after a `$`, which may
/// be a part of a password.
pub(super) fn read_variables(
    outer: &Environment<'_>,
    files: &[PathBuf],
    warnings: &mut Vec<String>,
) -> Result<BTreeMap<String, String>, Fault> {
    let mut variables = outer.values.clone();
    for file in files {
        for assignment in read_assignments(file, outer.secrets)? {
            let Assignment { name, place, .. } = &assignment;
            if outer.values.contains_key(name) {
                continue;
            }
            let mut missing = BTreeSet::new();
            let value = assignment.evaluate(&outer.with_values(&variables), &mut missing)?;
            let is_secret = outer.secrets.decrypts(file) || outer.secrets.values.has_place(place);
            if let Some(value) = value.as_ref().filter(|_| is_secret) {
                outer.secrets.values.add_variable(name, value);
            }
            if !missing.is_empty() {
                warnings.push(format!(
                    "{place}: {name} refers to a variable that is not set; single quotes keep a `$`"
                ));
            }
            variables.extend(value.map(|value| (assignment.name, value)));
        }
    }
    Ok(variables)
}

/// Returns the values of a service's `env_file`. References mean the variables of `outer`, else those of earlier lines.
pub(super) fn parse_values(
    text: &str,
    path: &Path,
    outer: &Environment<'_>,
) -> Result<Vec<(String, String)>, Fault> {
    let start = Place { file: path.to_string_lossy().into(), line: 1 };
    let mut known = outer.values.clone();
    let mut values = Vec::new();
    for assignment in parse_assignments(text, start)? {
        if let Some(value) =
            assignment.evaluate(&outer.with_values(&known), &mut BTreeSet::new())?
        {
            if !outer.values.contains_key(&assignment.name) {
                known.insert(assignment.name.clone(), value.clone());
            }
            values.push((assignment.name, value));
        }
    }
    Ok(values)
}

/// Returns a hint if the default file in `directory` has one of the unset variables.
pub(super) fn suggest_default_file(directory: &Path, unset: &Unset) -> Option<String> {
    unset.first()?;
    let path = directory.join(DEFAULT_NAME);
    let names: BTreeSet<_> = read_assignments(&path, &SecretSources::default())
        .ok()?
        .into_iter()
        .filter_map(|one| one.template.and(Some(one.name)))
        .collect();
    let (name, _) = unset.iter().find(|(name, _)| names.contains(name))?;
    Some(format!(
        "{} sets {name}, but is not read: for development, name it with the option `env-file`; give production a file \
         of its own, such as .env.prod",
        path.display()
    ))
}

#[derive(Debug)]
struct Assignment {
    name: String,
    /// The value as a Compose file would have it: with references, and with `$$` for a dollar sign. A name alone
    /// has none, and keeps the value of the environment.
    template: Option<String>,
    place: Place,
}

impl Assignment {
    fn evaluate(
        &self,
        variables: &Environment<'_>,
        missing: &mut BTreeSet<String>,
    ) -> Result<Option<String>, Fault> {
        let secrets = variables.secrets;
        let value = secrets.values.track(&self.place, || match &self.template {
            Some(template) => substitute_text(template, variables, missing).map(Some),
            None => variables.use_value(&self.name).map(|value| value.map(str::to_owned)),
        });
        if !missing.is_empty() {
            secrets.incomplete_lines.borrow_mut().insert(self.place.clone());
        }
        let is_secret =
            secrets.decrypts(Path::new(&*self.place.file)) || secrets.values.has_place(&self.place);
        let describe = |error| match error {
            VariableError::Form(_) => "invalid expression after `${`".to_owned(),
            VariableError::Unset { .. } if is_secret => "a required variable is not set".to_owned(),
            error => error.to_string(),
        };
        value.map_err(|error| Fault::at(&self.place, describe(error)).of(&self.name))
    }
}

fn read_assignments(path: &Path, secrets: &SecretSources) -> Result<Vec<Assignment>, Fault> {
    let start = Place { file: path.to_string_lossy().into(), line: 1 };
    match secrets.read_env_file(path) {
        Ok(text) => parse_assignments(&text, start),
        Err(error) => Err(Fault::unreadable(&start, path.display(), &error)),
    }
}

fn parse_assignments(text: &str, start: Place) -> Result<Vec<Assignment>, Fault> {
    let mut assignments = Vec::new();
    let mut lines = text.lines().zip(start.line..);
    while let Some((line, number)) = lines.next() {
        let (line, place) = (line.trim_start(), Place { line: number, ..start.clone() });
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let exported =
            line.strip_prefix("export").filter(|rest| rest.starts_with(char::is_whitespace));
        let line = exported.unwrap_or(line);
        let (name, value) = line.split_once(['=', ':']).unzip();
        let name = name.unwrap_or(line).trim();
        if name.is_empty()
            || !name.chars().all(|one| one.is_alphanumeric() || "_.-[]".contains(one))
        {
            return Err(Fault::at(&place, "invalid variable name").with_fix("write NAME=VALUE"));
        }
        let Some(value) = value else {
            assignments.push(Assignment { name: name.to_owned(), template: None, place });
            continue;
        };
        let template = match value.trim_start().chars().next() {
            Some(quote @ ('"' | '\'')) => {
                let following = lines.by_ref().map(|(line, _)| line);
                parse_quoted(quote, std::iter::once(&value.trim_start()[1..]).chain(following))
                    .map_err(|problem| Fault::at(&place, problem).of(name))?
            }
            _ => value.split_once(" #").map_or(value, |(value, _)| value).trim().to_owned(),
        };
        let template = Some(escape_lone_dollars(&template));
        assignments.push(Assignment { name: name.to_owned(), template, place });
    }
    Ok(assignments)
}

/// Takes the lines up to the closing quote. Only double quotes have references, and escapes other than for the quote.
fn parse_quoted<'t>(
    quote: char,
    lines: impl Iterator<Item = &'t str>,
) -> Result<String, &'static str> {
    let mut template = String::new();
    for line in lines {
        let mut letters = line.chars();
        while let Some(letter) = letters.next() {
            let rest = letters.as_str();
            if letter == quote {
                let is_last = rest.trim_start().chars().next().is_none_or(|next| next == '#');
                return if is_last { Ok(template) } else { Err("text follows the closing quote") };
            }
            if let Some((code, rest)) = split_octal(rest).filter(|_| quote == '"' && letter == '\\')
            {
                template.push(code);
                letters = rest.chars();
                continue;
            }
            let escaped = match (quote, rest.chars().next().filter(|_| letter == '\\')) {
                ('\'', Some('\'')) => "'",
                ('\'', Some('\\')) => r"\\",
                ('"', Some('"')) => "\"",
                ('"', Some('\\')) => r"\",
                ('"', Some('$')) => "$$",
                ('"', Some('a')) => "\x07",
                ('"', Some('b')) => "\x08",
                ('"', Some('f')) => "\x0c",
                ('"', Some('v')) => "\x0b",
                ('"', Some('n')) => "\n",
                ('"', Some('r')) => "\r",
                ('"', Some('t')) => "\t",
                _ => {
                    template.push(letter);
                    template.extend((quote == '\'' && letter == '$').then_some('$'));
                    continue;
                }
            };
            template.push_str(escaped);
            letters.next();
        }
        template.push('\n');
    }
    Err("the quote is not closed")
}

/// Splits off the `0101` of `\0101`, which is `A`.
fn split_octal(text: &str) -> Option<(char, &str)> {
    let (digits, rest) = text.strip_prefix('0')?.split_at_checked(3)?;
    let code = u8::from_str_radix(digits, 8).ok().filter(|_| !digits.starts_with('+'))?;
    Some((code.into(), rest))
}

/// Doubles each `$` that begins no reference, as in a password.
fn escape_lone_dollars(text: &str) -> String {
    let (mut escaped, mut letters) = (String::new(), text.chars().peekable());
    let begins_name = |next: &char| next.is_ascii_alphabetic() || matches!(next, '_' | '{');
    while let Some(letter) = letters.next() {
        escaped.push(letter);
        if letter == '$' && !letters.peek().is_some_and(begins_name) {
            letters.next_if_eq(&'$');
            escaped.push('$');
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse_value(text: &str) -> Result<String, String> {
        let parsed = parse_assignments(text, Place { file: ".env".into(), line: 1 });
        let templates = parsed.map_err(|fault| fault.to_string())?.into_iter();
        let last = templates.filter_map(|one| one.template).next_back().ok_or("nothing")?;
        let variables = BTreeMap::from([("B".to_owned(), "b".to_owned())]);
        substitute_text(
            &last,
            &Environment::new(&variables, &SecretSources::default()),
            &mut BTreeSet::new(),
        )
        .map_err(|error| error.to_string())
    }

    #[test]
    fn values_have_quotes_comments_and_references() {
        for (text, expected) in [
            ("# note\n\n export A = one two # note", "one two"),
            ("A: one#two", "one#two"),
            ("exported=$B-${NO:-c}\nB", "b-c"),
            ("A=1$2$$B$", "1$2$B$"),
            (r#"A="$B\$B\t\"\\ # text" # note"#, "b$B\t\"\\ # text"),
            (r#"A="\a\b\f\v\0101\0344\x41""#, "\x07\x08\x0c\x0bAä\\x41"),
            (r"A='$B\t\''", r"$B\t'"),
            ("A=\"one\n# two\"", "one\n# two"),
        ] {
            assert_eq!(parse_value(text).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn errors_name_the_line_but_no_value() {
        for (text, expected) in [
            ("A='1\n2'\nmy secret", ".env:3: invalid variable name"),
            ("\nA=\"secret\nB=1", ".env:2: A: the quote is not closed"),
            ("A='sec'ret", ".env:1: A: text follows the closing quote"),
        ] {
            assert_eq!(parse_value(text).unwrap_err(), expected);
        }
    }

    proptest! {
        #[test]
        fn any_escaped_value_is_read_back(value in r#"[a-cü \n#='"$\\{}]{0,20}"#) {
            let escaped = value.replace('\\', r"\\").replace('"', "\\\"").replace('$', r"\$");
            prop_assert_eq!(parse_value(&format!("A=\"{escaped}\"")).unwrap(), value);
        }

        #[test]
        fn any_text_is_parsed_or_refused_at_one_of_its_lines(text in r#"[Aü \n#=:'"$\\]{0,30}"#) {
            if let Err(fault) = parse_assignments(&text, Place { file: "".into(), line: 1 }) {
                prop_assert!((1..=text.lines().count()).contains(&fault.place.line));
            }
        }
    }
}
