//! Why a guest system is not removed.

use std::collections::BTreeSet;

use skep_cluster::{guest_system_removal::InUse, snapshots::guest_systems::User};

use crate::{advice::name_option, cluster::guest_systems::summarize_users, failure::Failure};

impl From<InUse> for Failure {
    fn from(InUse { digest, users }: InUse) -> Self {
        let summary = summarize_users(&Vec::from_iter(&users));
        let commands = Vec::from_iter(BTreeSet::from_iter(users.iter().map(removal_command)));
        Failure::preflight(format!(
            "the guest system {} is in use by {summary}",
            short_digest(&digest)
        ))
        .with_fix(format!("remove first: {}", commands.join(", ")))
    }
}

/// The command that removes the user of a guest system.
fn removal_command(user: &User) -> String {
    match user {
        User::Machine(id) => format!("`skep down{}`", name_option(&id.cluster)),
        User::Snapshot { cluster, name } => {
            format!("`skep snapshot rm{} {name}`", name_option(cluster))
        }
        User::Template(digest) => format!("`skep os rm {}`", short_digest(digest)),
    }
}

fn short_digest(digest: &str) -> &str {
    digest.get(..12).unwrap_or(digest)
}
