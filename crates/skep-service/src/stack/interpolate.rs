//! Variables in a Compose file: `$NAME`, `${NAME}`, and forms with a default value or an error
//! message, as in docker's `cli/compose/template`; `$$` is a dollar sign. Defaults and messages may
//! contain variables, as in `compose-go/template`.

use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use super::{
    fault::{Fault, Place},
    reader::parse_bool,
    secret_sources::SecretSources,
    yaml::{Content, Node, is_null_word},
};

/// Maximum total size of the values that variables contribute to a stack, in bytes.
const MAX_VALUES: usize = 64 << 20;

/// The variables for a stack, with a limit on their use: a short file can refer to a long value many times.
#[derive(Debug)]
pub(super) struct Environment<'e> {
    pub(super) values: &'e BTreeMap<String, String>,
    pub(super) secrets: &'e SecretSources,
    /// `None` once the limit is exceeded.
    budget: Rc<Cell<Option<usize>>>,
}

impl<'e> Environment<'e> {
    pub(super) fn new(values: &'e BTreeMap<String, String>, secrets: &'e SecretSources) -> Self {
        Self { values, secrets, budget: Rc::new(Cell::new(Some(MAX_VALUES))) }
    }

    /// Returns other variables that count against the same limit.
    pub(super) fn with_values<'o>(
        &'o self,
        values: &'o BTreeMap<String, String>,
    ) -> Environment<'o> {
        Environment { values, secrets: self.secrets, budget: self.budget.clone() }
    }

    /// Returns a value, and counts its size. Only the first use above the limit is an error; later ones are empty.
    pub(super) fn use_value(&self, name: &str) -> Result<Option<&'e str>, VariableError> {
        let Some(value) = self.values.get(name) else { return Ok(None) };
        self.secrets.values.note_use(name);
        let Some(budget) = self.budget.get() else { return Ok(Some(&value[..0])) };
        self.budget.set(budget.checked_sub(value.len()));
        self.budget.get().map(|_| Some(value.as_str())).ok_or(VariableError::TooMuch)
    }

    /// Whether the limit is exceeded, so that all further values are empty.
    pub(super) fn is_exhausted(&self) -> bool {
        self.budget.get().is_none()
    }
}

/// Unset variables, each with the place of a reference.
pub(super) type Unset = BTreeSet<(String, Place)>;

/// Returns a warning for each unset variable.
pub(super) fn describe_unset(unset: &Unset) -> impl Iterator<Item = String> {
    let names: BTreeSet<_> = unset.iter().map(|(name, _)| name).collect();
    names.into_iter().map(|name| {
        format!("the variable {name} is not set and is replaced by an empty string; write ${{{name}:-}} to hide this warning")
    })
}

/// Replaces variables in the values below `node`, but not in keys. Unset variables become empty,
/// and are added to `unset` with their place.
pub(super) fn interpolate_node(
    node: &mut Node,
    path: &str,
    environment: &Environment<'_>,
    unset: &mut Unset,
    faults: &mut Vec<Fault>,
) {
    match &mut node.content {
        Content::Scalar { text, plain } if text.contains('$') => {
            let mut missing = BTreeSet::new();
            let new = environment
                .secrets
                .values
                .track(&node.place, || substitute_text(text, environment, &mut missing));
            unset.extend(missing.into_iter().map(|name| (name, node.place.clone())));
            match new {
                // An interpolated value is a string, even if it is empty or `null`, or a boolean if
                // the key needs one.
                Ok(new) => {
                    let is_text =
                        is_null_word(&new) || parse_bool(&new).is_some() && !is_truth_at(path);
                    (*text, *plain) = (new, *plain && !is_text);
                }
                Err(error @ VariableError::TooMuch) => {
                    faults.push(Fault::at(&node.place, error.to_string()).of(path));
                }
                Err(error @ VariableError::Unset { .. }) => {
                    let fix =
                        "set it in the environment, or in a file that the option `env-file` names";
                    faults.push(Fault::at(&node.place, error.to_string()).of(path).with_fix(fix));
                }
                Err(unknown) => {
                    faults.push(Fault::at(&node.place, unknown.to_string()).of(path).with_fix(
                        "write ${NAME}, ${NAME:-default} or ${NAME:?why}; `$$` is a dollar sign",
                    ));
                }
            }
        }
        Content::Scalar { .. } => {}
        Content::List(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                interpolate_node(item, &format!("{path}[{index}]"), environment, unset, faults);
            }
        }
        Content::Map(entries) => {
            for entry in entries {
                let path = format!("{path}.{}", entry.key);
                interpolate_node(&mut entry.value, &path, environment, unset, faults);
            }
        }
    }
}

/// Whether the key at a path is a boolean, according to docker's `interpolateTypeCastMapping`.
fn is_truth_at(path: &str) -> bool {
    let truths = [
        "attachable",
        "disable",
        "external",
        "init",
        "internal",
        "nocopy",
        "read_only",
        "stdin_open",
        "tty",
    ];
    path.rsplit('.').next().is_some_and(|key| truths.contains(&key))
}

/// Maximum number of nested braces. It limits the recursion.
const MAX_NESTED: usize = 32;

/// Errors in variable references. They do not quote the value, which may be a secret.
#[derive(Debug, thiserror::Error)]
pub(super) enum VariableError {
    #[error("the values of variables exceed the limit of {} MiB for a stack", MAX_VALUES >> 20)]
    TooMuch,
    #[error("`${{` is not closed")]
    Open,
    #[error("more than {max} nested braces", max = MAX_NESTED)]
    Nested,
    #[error("no name follows `$`")]
    NoName,
    #[error("no name follows `${{`")]
    Nameless,
    #[error("invalid expression after `${{{0}`")]
    Form(String),
    #[error("the variable {name} is not set{}{why}", if .why.is_empty() { "" } else { ": " })]
    Unset { name: String, why: String },
}

pub(super) fn substitute_text(
    text: &str,
    environment: &Environment<'_>,
    unset: &mut BTreeSet<String>,
) -> Result<String, VariableError> {
    let mut out = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('$') {
        out.push_str(before);
        if let Some(after) = after.strip_prefix('$') {
            out.push('$');
            rest = after;
        } else if let Some(after) = after.strip_prefix('{') {
            let end = closing_brace(after)?;
            out.push_str(&expand_braced(&after[..end], environment, unset)?);
            rest = &after[end + 1..];
        } else {
            let length = name_length(after);
            if length == 0 {
                return Err(VariableError::NoName);
            }
            let (name, after) = after.split_at(length);
            out.push_str(&value_of(name, environment, unset)?);
            rest = after;
        }
    }
    out.push_str(rest);
    Ok(out)
}

/// The position of the brace that closes an expression, which begins `after` a `${`.
fn closing_brace(after: &str) -> Result<usize, VariableError> {
    let mut open = 1;
    for (position, byte) in after.bytes().enumerate() {
        match byte {
            b'{' if open == MAX_NESTED => return Err(VariableError::Nested),
            b'{' => open += 1,
            b'}' if open == 1 => return Ok(position),
            b'}' => open -= 1,
            _ => {}
        }
    }
    Err(VariableError::Open)
}

fn name_length(text: &str) -> usize {
    let name = |(index, byte): &(usize, u8)| {
        byte.is_ascii_alphabetic() || *byte == b'_' || (*index > 0 && byte.is_ascii_digit())
    };
    text.bytes().enumerate().take_while(name).count()
}

fn value_of(
    name: &str,
    environment: &Environment<'_>,
    unset: &mut BTreeSet<String>,
) -> Result<String, VariableError> {
    let value = environment.use_value(name)?;
    unset.extend(value.is_none().then(|| name.to_owned()));
    Ok(value.unwrap_or_default().to_owned())
}

/// The text between `${` and `}`.
fn expand_braced(
    inner: &str,
    environment: &Environment<'_>,
    unset: &mut BTreeSet<String>,
) -> Result<String, VariableError> {
    let (name, rest) = inner.split_at(name_length(inner));
    if name.is_empty() {
        return Err(VariableError::Nameless);
    }
    if rest.is_empty() {
        return value_of(name, environment, unset);
    }
    // With a colon, an empty value counts as unset.
    let (form, has_colon) = rest.strip_prefix(':').map_or((rest, false), |form| (form, true));
    let value = environment.values.get(name).filter(|value| !(has_colon && value.is_empty()));
    if let Some(replacement) = form.strip_prefix('+') {
        return substitute_text(value.map_or("", |_| replacement), environment, unset);
    }
    let (default, why) = (form.strip_prefix('-'), form.strip_prefix('?'));
    match (value, default, why) {
        (_, None, None) => Err(VariableError::Form(name.to_owned())),
        (Some(_), ..) => value_of(name, environment, unset),
        (None, Some(default), _) => substitute_text(default, environment, unset),
        (None, None, Some(why)) => {
            let why = substitute_text(why, environment, unset)?;
            unset.extend((!environment.values.contains_key(name)).then(|| name.to_owned()));
            Err(VariableError::Unset { name: name.to_owned(), why })
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn with(text: &str) -> Result<String, VariableError> {
        let environment = [("A", "one"), ("EMPTY", "")];
        let environment = environment.map(|(name, value)| (name.to_owned(), value.to_owned()));
        substitute_text(
            text,
            &Environment::new(&environment.into(), &SecretSources::default()),
            &mut BTreeSet::new(),
        )
    }

    #[test]
    fn every_form_is_dockers() {
        for (text, expected) in [
            ("$A-$A/${A}", "one-one/one"),
            ("$$A", "$A"),
            ("${NO:-x}${EMPTY:-y}${A:-z}", "xyone"),
            ("${NO-x}${EMPTY-y}", "x"),
            ("${A:?why}${EMPTY?why}", "one"),
            ("${A:+<$A>}${EMPTY:+no}${EMPTY+yes}${NO+no}", "<one>yes"),
            ("[$NO]", "[]"),
            ("${NO:-${A}}${NO:-${NO:-$A}}${EMPTY:-[${NO}]}", "oneone[]"),
            ("${NO-$$A}${A:-${}}", "$Aone"),
            (r#"${NO:-{"a": {}}}${A}"#, r#"{"a": {}}one"#),
            ("ünï", "ünï"),
        ] {
            assert_eq!(with(text).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn what_is_not_understood_says_so() {
        for (text, expected) in [
            ("${A", "`${` is not closed"),
            ("100$", "no name follows `$`"),
            ("${}", "no name follows `${`"),
            ("${A:=secret}", "invalid expression after `${A`"),
            ("${NO:?the port}", "the variable NO is not set: the port"),
            ("${EMPTY:?}", "the variable EMPTY is not set"),
            ("${NO:?set ${A}}", "the variable NO is not set: set one"),
            ("${NO:-${A}", "`${` is not closed"),
            ("${NO:-${A/b}}", "invalid expression after `${A`"),
        ] {
            assert_eq!(with(text).unwrap_err().to_string(), expected, "{text}");
        }
    }

    #[test]
    fn defaults_are_nested_up_to_a_limit() {
        let nested = |depth| format!("{}x{}", "${NO:-".repeat(depth), "}".repeat(depth));
        assert_eq!(with(&nested(MAX_NESTED)).unwrap(), "x");
        for depth in [MAX_NESTED + 1, 1 << 20] {
            assert!(matches!(with(&nested(depth)), Err(VariableError::Nested)));
        }
    }

    proptest! {
        #[test]
        fn a_default_is_substituted_like_other_text(
            text in r"([a-z ü:?-]|\$\$|\$A|\{[a-z]*\}|\$\{(A|NO|EMPTY)(:?-[a-z]*)?\}){0,9}",
        ) {
            let expected = with(&text).unwrap();
            let nested = with(&format!("<${{NO-${{EMPTY:-{text}}}}}>")).unwrap();
            prop_assert_eq!(nested, format!("<{expected}>"));
            prop_assert_eq!(with(&format!("${{NO:-{text}}}")).unwrap(), expected);
            prop_assert_eq!(with(&format!("${{A:-{text}}}")).unwrap(), "one");
        }

        #[test]
        fn no_text_is_too_strange(text in "[${}:?A-]{0,40}") {
            let _ = with(&text);
        }

        #[test]
        fn what_has_no_dollar_sign_stays(text in "[^$]{0,40}") {
            prop_assert_eq!(with(&text).unwrap(), text);
        }

        #[test]
        fn doubled_dollar_signs_come_back(text in "\\PC{0,40}") {
            prop_assert_eq!(with(&text.replace('$', "$$")).unwrap(), text);
        }
    }
}
