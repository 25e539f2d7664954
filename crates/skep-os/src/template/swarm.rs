//! The keys of swarm templates.

use super::{Template, TemplateKey};
use crate::definition;

impl TemplateKey {
    /// The key for a swarm whose machines start from `machines`, and that has everything in `parts` in common with
    /// others. `name` is the name in lists. `None` without machines.
    pub fn of_swarm(machines: &[Template], name: String, parts: &[String]) -> Option<Self> {
        let image = machines.first()?.image.clone();
        let digest = definition::digest_parts(machines.iter().map(|one| &one.digest).chain(parts));
        // Memory is converted while it is saved, so it exists twice for a moment.
        let memory = 2 * machines.iter().map(|one| one.size).sum::<u64>();
        Some(Self { digest, image, name, memory, is_swarm: true })
    }
}
