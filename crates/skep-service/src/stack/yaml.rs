//! Parses YAML and keeps the line of each value. Scalars stay text with their notation, so that
//! `1.10` does not become `1.1`.
//!
//! Source: YAML 1.2, and the merge key `<<` of YAML 1.1, which Compose files use.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use granit_parser::{Event, Parser, ScalarStyle, Span, Tag};

use super::fault::{Fault, Place};

/// Maximum number of values in a file, including those of aliases. Far above any normal stack, but
/// low enough that nested aliases cannot exhaust the memory.
const MAX_VALUES: usize = 100_000;

/// Maximum length of all strings in a file, in bytes, including those of aliases.
const MAX_TEXT: usize = 64 << 20;

/// Maximum nesting depth.
const MAX_DEPTH: usize = 64;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Node {
    pub(super) place: Place,
    pub(super) content: Content,
    pub(super) tag: Option<MergeTag>,
}

/// What a value does to the one of earlier files, instead of being merged with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MergeTag {
    /// `!reset`: removes it.
    Reset,
    /// `!override`: replaces it.
    Override,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Content {
    /// A scalar; `plain` if it has no quotes, so that it can be a number, a boolean or null.
    Scalar { text: String, plain: bool },
    /// `[a, b]`
    List(Vec<Node>),
    /// `{a: b}` in the written order, with unique keys.
    Map(Vec<Entry>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) key: String,
    pub(super) place: Place,
    pub(super) value: Node,
}

impl Node {
    pub(super) fn new(place: &Place, content: Content) -> Self {
        Self { place: place.clone(), content, tag: None }
    }

    pub(super) fn text(place: &Place, text: impl Into<String>) -> Self {
        let content = Content::Scalar { text: text.into(), plain: false };
        Self::new(place, content)
    }

    /// Nothing.
    pub(super) fn null(place: &Place) -> Self {
        let content = Content::Scalar { text: String::new(), plain: true };
        Self::new(place, content)
    }

    /// Creates a mapping whose members all have the same place.
    pub(super) fn map(place: &Place, entries: Vec<(&str, Node)>) -> Self {
        let entry =
            |(key, value): (&str, Node)| Entry { key: key.to_owned(), place: place.clone(), value };
        let content = Content::Map(entries.into_iter().map(entry).collect());
        Self::new(place, content)
    }

    /// Whether it is `null`, `~` or empty.
    pub(super) fn is_null(&self) -> bool {
        match &self.content {
            Content::Scalar { text, plain: true } => is_null_word(text),
            _ => false,
        }
    }

    /// The value of a key; `None` if it is missing, or this is not a mapping.
    pub(super) fn get(&self, key: &str) -> Option<&Node> {
        self.entry(key).map(|entry| &entry.value)
    }

    /// The value of a key, with the key's place.
    pub(super) fn entry(&self, key: &str) -> Option<&Entry> {
        let Content::Map(entries) = &self.content else { return None };
        entries.iter().find(|entry| entry.key == key)
    }

    /// The mutable value of a key.
    pub(super) fn get_mut(&mut self, key: &str) -> Option<&mut Node> {
        let Content::Map(entries) = &mut self.content else { return None };
        entries.iter_mut().find(|entry| entry.key == key).map(|entry| &mut entry.value)
    }

    /// The mutable value of a key, which is created as null if it is missing. `None` if this is
    /// neither a mapping nor null.
    pub(super) fn slot(&mut self, key: &str, place: &Place) -> Option<&mut Node> {
        if self.is_null() {
            self.content = Content::Map(Vec::new());
        }
        let Content::Map(entries) = &mut self.content else { return None };
        let index = entries.iter().position(|entry| entry.key == key).unwrap_or_else(|| {
            let (key, value) = (key.to_owned(), Node::null(place));
            entries.push(Entry { key, value, place: place.clone() });
            entries.len() - 1
        });
        Some(&mut entries[index].value)
    }

    /// The entries of a mapping; none for other values.
    pub(super) fn entries_mut(&mut self) -> &mut [Entry] {
        if let Content::Map(entries) = &mut self.content { entries } else { &mut [] }
    }

    /// The entries of the mapping under a key.
    pub(super) fn members_mut(&mut self, key: &str) -> &mut [Entry] {
        self.get_mut(key).map(Node::entries_mut).unwrap_or_default()
    }

    /// Removes a key.
    pub(super) fn take(&mut self, key: &str) -> Option<Entry> {
        let Content::Map(entries) = &mut self.content else { return None };
        let index = entries.iter().position(|entry| entry.key == key)?;
        Some(entries.remove(index))
    }

    /// Whether both have the same values, regardless of places, quotes and the order of keys.
    pub(super) fn is_equivalent(&self, other: &Node) -> bool {
        match (&self.content, &other.content) {
            (Content::Map(one), Content::Map(two)) => {
                let is_in_other = |entry: &Entry| {
                    other.get(&entry.key).is_some_and(|value| value.is_equivalent(&entry.value))
                };
                one.len() == two.len() && one.iter().all(is_in_other)
            }
            (Content::List(one), Content::List(two)) => {
                one.len() == two.len()
                    && one.iter().zip(two).all(|(one, two)| one.is_equivalent(two))
            }
            (Content::Map(entries), _) => entries.is_empty() && other.is_null(),
            (_, Content::Map(_)) => other.is_equivalent(self),
            _ if self.is_null() || other.is_null() => self.is_null() == other.is_null(),
            (Content::Scalar { text: one, .. }, Content::Scalar { text: two, .. }) => one == two,
            _ => false,
        }
    }

    /// The memory that a copy takes, in bytes.
    pub(super) fn estimate_size(&self) -> usize {
        count_values(self) * size_of::<Entry>() + count_text_bytes(self)
    }

    /// The name of its kind, for messages.
    pub(super) fn kind(&self) -> &'static str {
        match self.content {
            _ if self.is_null() => "nothing",
            Content::Scalar { .. } => "a single value",
            Content::List(_) => "a list",
            Content::Map(_) => "a mapping",
        }
    }
}

/// Whether a scalar without quotes is null.
pub(super) fn is_null_word(text: &str) -> bool {
    matches!(text, "" | "~" | "null" | "Null" | "NULL")
}

/// Parses a file with a single document.
///
/// # Errors
/// A [`Fault`] with the line: invalid YAML, a duplicate key, an unknown tag, a second document, or recursive
/// aliases.
pub(super) fn parse(file: &str, text: &str) -> Result<Node, Fault> {
    let mut builder = Builder {
        file: file.into(),
        parser: Parser::new_from_str(text),
        anchors: HashMap::new(),
        left: MAX_VALUES,
        text_left: MAX_TEXT,
    };
    let mut document = None;
    loop {
        let (event, span) = builder.next()?;
        match event {
            Event::StreamStart | Event::DocumentEnd => {}
            Event::StreamEnd => break,
            Event::DocumentStart(..) if document.is_none() => {
                let (event, span) = builder.next()?;
                document = Some(builder.node(event, span, 0)?);
            }
            _ => {
                let problem = "a Compose file can only have one document";
                return Err(Fault::at(&builder.place(span), problem)
                    .with_fix("put each document into a separate file, with its own -c"));
            }
        }
    }
    let empty = Place { file: file.into(), line: 1 };
    document.ok_or_else(|| Fault::at(&empty, "the file is empty"))
}

struct Builder<'text> {
    file: Arc<str>,
    parser: Parser<'text, granit_parser::StrInput<'text>>,
    anchors: HashMap<usize, Node>,
    left: usize,
    text_left: usize,
}

impl<'text> Builder<'text> {
    fn place(&self, span: Span) -> Place {
        Place { file: self.file.clone(), line: span.start.line() }
    }

    fn next(&mut self) -> Result<(Event<'text>, Span), Fault> {
        match self.parser.next_event() {
            Some(Ok(next)) => Ok(next),
            Some(Err(error)) => {
                let place = Place { file: self.file.clone(), line: error.marker().line() };
                Err(Fault::at(&place, format!("invalid YAML: {}", error.info())))
            }
            None => Ok((Event::StreamEnd, Span::default())),
        }
    }

    fn node(&mut self, event: Event<'text>, span: Span, depth: usize) -> Result<Node, Fault> {
        let place = self.place(span);
        self.spend(1, 0, &place)?;
        if depth > MAX_DEPTH {
            return Err(Fault::at(
                &place,
                format!("values are nested deeper than {MAX_DEPTH} levels"),
            ));
        }
        let (content, anchor, tag) = match event {
            Event::Alias(anchor) => {
                let Some(node) = self.anchors.get(&anchor).cloned() else {
                    return Err(Fault::at(&place, "an alias refers to itself"));
                };
                self.spend(count_values(&node), count_text_bytes(&node), &place)?;
                return Ok(node);
            }
            Event::Scalar(text, style, anchor, tag) => {
                let is_string = tag.as_deref().and_then(Tag::core_suffix) == Some("str");
                let plain = style == ScalarStyle::Plain && !is_string;
                (Content::Scalar { text: text.into_owned(), plain }, anchor, tag)
            }
            Event::SequenceStart(_, anchor, tag) => (Content::List(self.list(depth)?), anchor, tag),
            Event::MappingStart(_, anchor, tag) => {
                (Content::Map(self.entries(depth)?), anchor, tag)
            }
            _ => return Err(Fault::at(&place, "missing value")),
        };
        let node = Node { tag: parse_tag(tag.as_deref(), &place)?, place, content };
        if anchor != 0 {
            self.anchors.insert(anchor, node.clone());
        }
        Ok(node)
    }

    fn spend(&mut self, values: usize, texts: usize, place: &Place) -> Result<(), Fault> {
        self.text_left = self.text_left.checked_sub(texts).ok_or_else(|| {
            Fault::at(place, format!("the file's values exceed the limit of {MAX_TEXT} bytes"))
                .with_fix("check for aliases of long values")
        })?;
        self.left = self.left.checked_sub(values).ok_or_else(|| {
            Fault::at(place, format!("the file exceeds the limit of {MAX_VALUES} values"))
                .with_fix("check for aliases of aliases")
        })?;
        Ok(())
    }

    fn list(&mut self, depth: usize) -> Result<Vec<Node>, Fault> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd, _) => return Ok(items),
                (event, span) => items.push(self.node(event, span, depth + 1)?),
            }
        }
    }

    fn entries(&mut self, depth: usize) -> Result<Vec<Entry>, Fault> {
        let mut own: Vec<Entry> = Vec::new();
        let mut keys = HashSet::new();
        let mut merged = Vec::new();
        loop {
            let (event, span) = self.next()?;
            if event == Event::MappingEnd {
                break;
            }
            let key = self.node(event, span, depth + 1)?;
            let (event, span) = self.next()?;
            let value = self.node(event, span, depth + 1)?;
            match key.content {
                Content::Scalar { text, plain: true } if text == "<<" => merged.push(value),
                Content::Scalar { text, .. } if !keys.insert(text.clone()) => {
                    return Err(Fault::at(&key.place, format!("duplicate key `{text}`"))
                        .with_fix("keep one of them"));
                }
                Content::Scalar { text, .. } => {
                    own.push(Entry { key: text, place: key.place, value });
                }
                _ => return Err(Fault::at(&key.place, "a key must be a scalar")),
            }
        }
        for value in merged {
            merge_key(&mut own, value)?;
        }
        Ok(own)
    }
}

/// Merges the target of `<<`: the mapping's own and earlier merged keys take precedence.
fn merge_key(own: &mut Vec<Entry>, value: Node) -> Result<(), Fault> {
    match value.content {
        Content::Map(entries) => {
            let known: HashSet<String> = own.iter().map(|entry| entry.key.clone()).collect();
            own.extend(entries.into_iter().filter(|entry| !known.contains(&entry.key)));
            Ok(())
        }
        Content::List(maps) => maps.into_iter().try_for_each(|map| match map.content {
            Content::Map(_) => merge_key(own, map),
            _ => Err(Fault::at(&map.place, "`<<` only supports mappings")),
        }),
        Content::Scalar { .. } => Err(Fault::at(&value.place, "`<<` only supports mappings")),
    }
}

fn count_values(node: &Node) -> usize {
    match &node.content {
        Content::Scalar { .. } => 1,
        Content::List(items) => 1 + items.iter().map(count_values).sum::<usize>(),
        Content::Map(entries) => {
            1 + entries.iter().map(|entry| 1 + count_values(&entry.value)).sum::<usize>()
        }
    }
}

fn count_text_bytes(node: &Node) -> usize {
    match &node.content {
        Content::Scalar { text, .. } => text.len(),
        Content::List(items) => items.iter().map(count_text_bytes).sum(),
        Content::Map(entries) => {
            entries.iter().map(|entry| entry.key.len() + count_text_bytes(&entry.value)).sum()
        }
    }
}

/// Of the core tags, only `!!str` has an effect.
fn parse_tag(tag: Option<&Tag>, place: &Place) -> Result<Option<MergeTag>, Fault> {
    let Some(tag) = tag.filter(|tag| tag.core_suffix().is_none()) else { return Ok(None) };
    match &*tag.original() {
        "!reset" => Ok(Some(MergeTag::Reset)),
        "!override" => Ok(Some(MergeTag::Override)),
        other => Err(Fault::at(place, format!("the tag `{other}` is not supported"))
            .with_fix("use !reset or !override, or quote a value that begins with `!`")),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn wrong(text: &str) -> String {
        parse("a.yaml", text).unwrap_err().to_string()
    }

    fn text(node: Option<&Node>) -> (&str, usize) {
        match &node.unwrap().content {
            Content::Scalar { text, .. } => (text, node.unwrap().place.line),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn values_keep_their_text_and_their_line() {
        let node = parse("a.yaml", "# first\na: 1.10\nb:\n  c: '0444'\n  d: ~\n").unwrap();
        assert_eq!(text(node.get("a")), ("1.10", 2));
        let b = node.get("b").unwrap();
        assert_eq!(text(b.get("c")), ("0444", 4));
        assert!(b.get("d").unwrap().is_null());
        assert!(!b.get("c").unwrap().is_null());
    }

    #[test]
    fn a_merge_key_gives_what_is_not_there() {
        let node = parse(
            "a.yaml",
            "one: &one {a: 1, b: 1}\ntwo: &two {b: 2, c: 2}\nall:\n  <<: [*one, *two]\n  a: 0\n",
        )
        .unwrap();
        let all = node.get("all").unwrap();
        assert_eq!(text(all.get("a")), ("0", 5));
        assert_eq!(text(all.get("b")), ("1", 1));
        assert_eq!(text(all.get("c")), ("2", 2));
    }

    #[test]
    fn what_cannot_be_meant_is_refused_at_its_line() {
        assert_eq!(wrong("a: 1\nb: 2\na: 3\n"), "a.yaml:3: duplicate key `a`");
        assert_eq!(
            wrong("a: 1\n---\nb: 2\n"),
            "a.yaml:2: a Compose file can only have one document"
        );
        assert_eq!(wrong("a: !rest []\n"), "a.yaml:1: the tag `!rest` is not supported");
        assert_eq!(wrong("a:\n  <<: 3\n"), "a.yaml:2: `<<` only supports mappings");
        assert_eq!(wrong(""), "a.yaml:1: the file is empty");
        assert_eq!(wrong("a: &x [*x]\n"), "a.yaml:1: an alias refers to itself");
        assert!(wrong("a: [1\nb: 2\n").starts_with("a.yaml:2: invalid YAML: "));
        assert!(wrong("a: *unknown\n").starts_with("a.yaml:1: invalid YAML: "));
    }

    #[test]
    fn aliases_of_long_values_end() {
        let long = format!("a: &a {}\nb: [{}]\n", "x".repeat(1 << 20), vec!["*a"; 99].join(", "));
        assert!(wrong(&long).contains("the limit of 67108864 bytes"));
    }

    #[test]
    fn aliases_of_aliases_end() {
        let mut bomb = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
        for level in 1..12 {
            let aliases = vec![format!("*a{}", level - 1); 10].join(", ");
            bomb.push_str(&format!("a{level}: &a{level} [{aliases}]\n"));
        }
        assert!(wrong(&bomb).contains("the limit of 100000 values"));
        let deep = format!("a: {}{}", "[".repeat(100), "]".repeat(100));
        assert!(wrong(&deep).contains("deeper than 64 levels"));
    }

    proptest! {
        #[test]
        fn no_text_makes_it_panic(text in "[a-c:&*<{}\\[\\]\\-\n #'\"|>!~0-9]{0,60}") {
            let _ = parse("a.yaml", &text);
        }
    }
}
