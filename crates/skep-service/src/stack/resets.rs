//! `!reset` and `!override`: both remove a key from earlier files, and `!override` then sets it.
//!
//! The key is removed from the files as they are written, before anything is read. So a file can drop an env file that
//! does not exist here, or a port that a swarm cannot have.

use super::{
    normalize::scalar_text,
    yaml::{Content, MergeTag, Node},
};

/// The paths of tagged keys: `["services", "web", "ports"]`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Resets(Vec<Vec<String>>);

impl Resets {
    /// Removes the tags below a node, and the values that have `!reset`.
    pub(super) fn take_from(node: &mut Node) -> Self {
        let is_kept = |value: &Node| value.tag != Some(MergeTag::Reset);
        let mut paths = Vec::new();
        node.tag = None;
        match &mut node.content {
            Content::Scalar { .. } => {}
            // Items have no names that an earlier file could have.
            Content::List(items) => {
                items.retain(is_kept);
                items.iter_mut().for_each(|item| drop(Self::take_from(item)));
            }
            Content::Map(entries) => {
                let tagged = entries.iter().filter(|entry| entry.value.tag.is_some());
                paths.extend(tagged.map(|entry| vec![entry.key.clone()]));
                entries.retain(|entry| is_kept(&entry.value));
                for entry in entries {
                    let inner = Self::take_from(&mut entry.value).0.into_iter();
                    paths.extend(inner.map(|path| [vec![entry.key.clone()], path].concat()));
                }
            }
        }
        Self(paths)
    }

    #[must_use]
    pub(super) fn and(&self, other: &Self) -> Self {
        Self([&*self.0, &*other.0].concat())
    }

    /// Returns the paths within a service, without its own.
    pub(super) fn of_service(&self, name: &str) -> Self {
        let inner = self.0.iter().filter_map(|path| match path.as_slice() {
            [section, own, rest @ ..] if section == "services" && own == name => Some(rest),
            _ => None,
        });
        Self(inner.map(<[String]>::to_vec).collect())
    }

    /// Removes the keys from a node that these tags come after.
    pub(super) fn apply_to(&self, node: &mut Node) {
        for (key, parents) in self.0.iter().filter_map(|path| path.split_last()) {
            let parent = parents.iter().try_fold(&mut *node, |node, key| node.get_mut(key));
            let Some(parent) = parent else { continue };
            parent.take(key);
            // The short form of a mapping: `[NAME]`, `[KEY=VALUE]`.
            if let Content::List(items) = &mut parent.content {
                items.retain(|item| {
                    scalar_text(item).and_then(|text| text.split('=').next()) != Some(key)
                });
            }
        }
    }

    /// Tags the keys again whose earlier values are behind an `extends` or `include` that `whole` still has.
    pub(super) fn restore_in(&self, whole: &mut Node) {
        let place = whole.place.clone();
        for path in &self.0 {
            let own = path.iter().take(2).try_fold(&*whole, |node, key| node.get(key));
            let extends = path.len() > 2 && own.is_some_and(|own| own.get("extends").is_some());
            if (extends || whole.get("include").is_some())
                && let Some(node) =
                    path.iter().try_fold(&mut *whole, |node, key| node.slot(key, &place))
            {
                node.tag = Some(if node.is_null() { MergeTag::Reset } else { MergeTag::Override });
            }
        }
    }
}
