//! Omits the services whose profiles are not active.

use std::collections::BTreeSet;

use super::{
    dotenv::PROFILES_VARIABLE,
    normalize::LoadContext,
    yaml::{Content, Node},
};

/// Keeps the services without profiles and those with an active one, and removes their key `profiles`. Returns the
/// names of the others.
pub(super) fn select_services(whole: &mut Node, context: &LoadContext<'_>) -> BTreeSet<String> {
    let mut omitted = BTreeSet::new();
    let services = whole.get_mut("services").map(|node| &mut node.content);
    let Some(Content::Map(services)) = services else { return omitted };
    let active = context.environment.get(PROFILES_VARIABLE).map_or("", String::as_str);
    let active: BTreeSet<_> =
        active.split(',').map(str::trim).filter(|one| !one.is_empty()).collect();
    services.retain_mut(|service| {
        let entry = service.value.take("profiles").filter(|entry| !entry.value.is_null());
        let Some(entry) = entry else { return true };
        let cursor = context.cursor(&entry.value, format!("services.{}.profiles", service.key));
        let own = cursor.texts().unwrap_or_default();
        let is_active = |profile: &String| active.contains("*") || active.contains(&**profile);
        let is_selected = own.is_empty() || own.iter().any(is_active);
        if !is_selected {
            cursor.note("the service is omitted: none of its profiles is active");
            omitted.insert(service.key.clone());
        }
        is_selected
    });
    omitted
}
