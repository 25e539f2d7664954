//! The engine's packages on an existing host, as a list for apt: `docker.io=26.1.5+dfsg1-9 runc=1.1.15+ds1-2`.
//!
//! With other package managers the list is empty, which means the newest ones.

use skep_access::{Cluster, ClusterError, MachineRecord};
use skep_context::Context;
use skep_guest::Command;
use skep_model::EngineVersion;

use crate::machines::maintenance::UPGRADE_TIMEOUT;

/// Prints a line for each installed package: its name, its version, apt's choice, and the available ones, newest first.
/// The engine's is the first.
const LIST: &str = r#"
command -v apt-get >/dev/null || exit 0
export LC_ALL=C
steadily apt-get update -q >&2
for name in docker.io docker-ce moby-engine docker-cli docker-ce-cli moby-cli containerd containerd.io runc; do
    dpkg-query -W -f '${Status}' $name 2>/dev/null | grep -q 'ok installed' || continue
    echo "@ $name" $(apt-cache policy $name | sed -n 's/^ *\(Installed\|Candidate\): //p') \
        $(apt-cache madison $name | grep Packages | cut -d '|' -f 2)
done
"#;

struct Package {
    name: String,
    installed: String,
    candidate: String,
    available: Vec<String>,
}

/// The installed packages of an engine.
pub(super) struct HostPackages(Vec<Package>);

impl HostPackages {
    /// Updates a host's package lists, and reads them.
    pub(super) async fn read(
        cluster: &Cluster,
        machine: &MachineRecord,
        context: Context<'_>,
    ) -> Result<Self, ClusterError> {
        let guest = cluster.guest(machine, context.cancel).await?;
        let step = context.events.step(&machine.name, "reading the package lists");
        let list = Command::packages("reading the package lists", LIST).deadline(UPGRADE_TIMEOUT);
        Ok(Self::parse(&step.end_with(guest.run(&list, context.cancel).await)?.text()))
    }

    fn parse(text: &str) -> Self {
        let parse = |line: &str| {
            let mut words = line.strip_prefix("@ ")?.split_whitespace().map(String::from);
            Some(Package {
                name: words.next()?,
                installed: words.next()?,
                candidate: words.next()?,
                available: words.collect(),
            })
        };
        Self(text.lines().filter_map(parse).collect())
    }

    pub(super) fn list_installed(&self) -> String {
        self.format_list(|package| &package.installed)
    }

    /// Whether the sources still have the installed versions.
    pub(super) fn can_restore(&self) -> bool {
        !self.0.is_empty()
            && self.0.iter().all(|package| package.available.contains(&package.installed))
    }

    /// Returns the list for an engine, or for apt's choice, with its version; or why the host cannot get it.
    pub(super) fn choose(
        &self,
        wanted: Option<EngineVersion>,
    ) -> Result<(String, Option<EngineVersion>), String> {
        let Some(engine) = self.0.first() else {
            return wanted.map_or(Ok(Default::default()), |_| {
                Err("its engine was not installed with apt".into())
            });
        };
        let is_wanted = |package: &&String| {
            wanted.is_none_or(|wanted| {
                EngineVersion::of_release(package).is_some_and(|own| wanted.includes(own))
            })
        };
        let chosen = [&engine.candidate]
            .into_iter()
            .chain(&engine.available)
            .chain([&engine.installed])
            .find(is_wanted);
        let chosen = chosen.ok_or_else(|| {
            format!("apt's newest is {}", engine.available.first().unwrap_or(&engine.installed))
        })?;
        // The client's package has the version of the engine's.
        let has_it =
            |package: &Package| package.installed == *chosen || package.available.contains(chosen);
        Ok((
            self.format_list(|package| if has_it(package) { chosen } else { &package.candidate }),
            EngineVersion::of_release(chosen),
        ))
    }

    fn format_list<'a>(&'a self, version: impl Fn(&'a Package) -> &'a String) -> String {
        Vec::from_iter(
            self.0.iter().map(|package| format!("{}={}", package.name, version(package))),
        )
        .join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_follows_the_engine() {
        let versions = "5:27.0.1-1 5:28.5.2-1 5:28.5.2-1 5:27.5.1-1 5:27.0.1-1";
        let host = HostPackages::parse(&format!(
            "noise\n@ docker-ce {versions}\n@ docker-ce-cli {versions}\n@ containerd.io 1.7 2.1 2.1"
        ));
        let choose = |version: &str| host.choose(version.parse().ok()).map(|(list, _)| list);
        assert_eq!(
            choose("").unwrap(),
            "docker-ce=5:28.5.2-1 docker-ce-cli=5:28.5.2-1 containerd.io=2.1"
        );
        assert_eq!(
            choose("27").unwrap(),
            "docker-ce=5:27.5.1-1 docker-ce-cli=5:27.5.1-1 containerd.io=2.1"
        );
        assert_eq!(choose("29").unwrap_err(), "apt's newest is 5:28.5.2-1");
        assert!(!host.can_restore());
    }
}
