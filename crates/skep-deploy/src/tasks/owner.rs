//! Finds the IDs of a container's user.
//!
//! The engine's option `copyUIDGID` does not help: before Docker 28 it fails for `UID:GID`, and for names that only the
//! container has.

use skep_access::ClusterError;
use tokio_util::sync::CancellationToken;

use super::TaskContainer;
use crate::tree::Owner;

/// Limits the archive of `/etc/passwd` or `/etc/group`.
const MAX_TABLE: usize = 4 << 20;

impl TaskContainer {
    /// Returns the IDs for `user`, which is `USER[:GROUP]` with names or numbers, or empty for root.
    pub(crate) async fn find_owner(
        &self,
        user: &str,
        cancel: &CancellationToken,
    ) -> Result<Owner, ClusterError> {
        if user.is_empty() {
            return Ok(Owner::default());
        }
        let users = self.read_table("/etc/passwd", cancel).await?;
        Ok(resolve_owner(user, &users, &self.read_table("/etc/group", cancel).await?))
    }

    /// Returns the text of a file, which is empty if the image lacks it.
    async fn read_table(
        &self,
        file: &str,
        cancel: &CancellationToken,
    ) -> Result<String, ClusterError> {
        let path = format!("/containers/{}/archive", self.id);
        let mut stream = match self.node.engine.get_stream(&path, &[("path", file)], cancel).await {
            Err(error) if matches!(error.api(), Some((404, _))) => return Ok(String::new()),
            stream => stream?,
        };
        let mut archive = Vec::new();
        while let Some(piece) = stream.next().await?.filter(|_| archive.len() < MAX_TABLE) {
            archive.extend_from_slice(&piece);
        }
        let read = tar::Archive::new(archive.as_slice()).entries().and_then(|mut entries| {
            let Some(entry) = entries.next().transpose()? else { return Ok(&[][..]) };
            let content = archive.get(entry.raw_file_position() as usize..).unwrap_or_default();
            Ok(&content[..content.len().min(entry.size() as usize)])
        });
        let text = read.map_err(ClusterError::of_file("read the container's", file.as_ref()))?;
        Ok(String::from_utf8_lossy(text).into_owned())
    }
}

/// As container runtimes do: a number needs no entry, and a user without an entry has the group 0.
fn resolve_owner(text: &str, users: &str, groups: &str) -> Owner {
    let find = |table: &str, key: &str, column: usize| {
        let mut rows = table.lines().map(|line| line.split(':').collect::<Vec<_>>());
        let row = rows.find(|row| row[0] == key || row.get(2) == Some(&key))?;
        row.get(column)?.parse().ok()
    };
    let (user, group) = text.split_once(':').unwrap_or((text, ""));
    let gid = match group {
        "" => find(users, user, 3),
        group => group.parse().ok().or_else(|| find(groups, group, 2)),
    };
    let uid = user.parse().ok().or_else(|| find(users, user, 2));
    Owner { uid: uid.unwrap_or_default(), gid: gid.unwrap_or_default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_a_user_is_resolved() {
        let users = "root:x:0:0::/root:/bin/sh\n\nnode:x:1000:1001::/home/node:/bin/sh\n";
        let cases = [
            ("node", 1000, 1001),
            ("1000", 1000, 1001),
            ("7", 7, 0),
            ("7:8", 7, 8),
            ("node:staff", 1000, 50),
            (":staff", 0, 50),
        ];
        for (text, uid, gid) in cases {
            assert_eq!(resolve_owner(text, users, "staff:x:50:\n"), Owner { uid, gid }, "{text}");
        }
    }
}
