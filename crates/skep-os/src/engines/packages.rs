//! Finds the engines in archives, with an apt that has its own lists and needs no root.

use std::time::Duration;

use fs_err as fs;
use skep_model::{EngineVersion, Events};
use skep_process::{ProcessError, Program};
use tokio_util::sync::CancellationToken;

use crate::{
    OsError, Source,
    debootstrap::{Run, apt_options},
    source::Mirror,
};

/// The packages of an engine and its client: the distribution's, and Docker's.
const NAMES: [[&str; 2]; 2] = [["docker.io", "docker-cli"], ["docker-ce", "docker-ce-cli"]];

const UPDATE_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// An engine in an archive.
#[derive(Debug, Clone)]
pub(super) struct EnginePackage {
    pub(super) version: EngineVersion,
    /// The engine's package, and the client's if that is separate.
    names: &'static [&'static str],
    package_version: String,
    mirror: Mirror,
}

impl EnginePackage {
    pub(super) fn describe(&self) -> String {
        format!("{} ({})", self.names[0], self.mirror.suite)
    }

    /// Replaces the engine of a build. Another suite only provides packages that the guest's own lacks.
    pub(super) fn add_to(&self, run: &mut Run<'_>, source: &Source) {
        let Self { names, package_version, mirror, .. } = self;
        run.packages.retain(|name| !NAMES[0].contains(name));
        run.packages.extend(*names);
        run.mirror = Some(mirror.clone()).filter(|mirror| !source.mirrors.contains(mirror));
        let mut pins = format!(
            "Package: {}\nPin: version {package_version}\nPin-Priority: 990",
            names.join(" ")
        );
        if !mirror.suite.starts_with(&source.release.suite) {
            pins += &format!("\n\nPackage: *\nPin: release n={}\nPin-Priority: 100", mirror.suite);
        }
        run.pins = Some(pins);
    }
}

/// Lists the engines, of each package the newest first. Warns of archives that cannot be read.
pub(super) async fn list_packages(
    mirrors: &[Mirror],
    architecture: &str,
    events: &Events,
    cancel: &CancellationToken,
) -> Result<Vec<EnginePackage>, OsError> {
    let scratch = tempfile::tempdir().map_err(OsError::io("create", "a temporary directory"))?;
    let (root, apt) = (scratch.path(), apt_options(cancel).await?);
    let own = [
        format!("Dir \"{}\"", root.display()),
        format!("APT::Architectures \"{architecture}\""),
        "Dir::State \"apt\"; Dir::Cache \"apt\"; Dir::Etc \"apt\"; Dir::State::status \"/dev/null\""
            .into(),
        "Acquire::Languages \"none\"".into(),
    ];
    let options: String =
        own.iter().chain(&apt.options).map(|option| format!("{option};\n")).collect();
    fs::create_dir_all(root.join("apt/lists/partial"))
        .and_then(|()| {
            fs::write(
                root.join("apt/sources.list"),
                Vec::from_iter(mirrors.iter().map(Mirror::line)).join("\n"),
            )
        })
        .and_then(|()| fs::write(root.join("options"), options))
        .map_err(OsError::io("write", root))?;
    let program = |name| {
        let program = Program::new(name)
            .env("APT_CONFIG", root.join("options"))
            .env("LC_ALL", "C")
            .deadline(UPDATE_TIMEOUT);
        apt.proxies
            .iter()
            .fold(program, |program, (name, value)| program.env(name, value).secret(value))
    };
    let updated = program("apt-get").args(["update", "-qq"]).run_with(cancel, |line| {
        if line.starts_with("E: ") || line.starts_with("W: Failed") {
            events.warn("", &line[3..]);
        }
    });
    let listed = match updated.await {
        // A mirror may have only some suites.
        Ok(_) | Err(ProcessError::Failed { .. }) => {
            program("apt-cache").arg("madison").args(NAMES.as_flattened()).run(cancel).await
        }
        Err(error) => Err(error),
    };
    match listed {
        Ok(output) => Ok(parse_madison(&output.text(), mirrors)),
        Err(ProcessError::Cancelled { .. }) => Err(OsError::Cancelled),
        Err(source) => Err(OsError::Program { package: "apt", source }),
    }
}

/// Parses lines such as `docker.io | 26.1.5+dfsg1-9 | URL trixie/main amd64 Packages`.
fn parse_madison(text: &str, mirrors: &[Mirror]) -> Vec<EnginePackage> {
    let lines: Vec<Vec<_>> = text.lines().map(|line| line.split_whitespace().collect()).collect();
    let parse = |words: &Vec<&str>| {
        let [name, "|", version, "|", _, place, ..] = words[..] else { return None };
        let names = NAMES.iter().find(|names| names[0] == name)?;
        let has_client = lines.iter().any(|other| other.starts_with(&[names[1], "|", version]));
        // apt prints URLs without their passwords.
        let (suite, component) = place.rsplit_once('/')?;
        let mirror =
            mirrors.iter().find(|one| one.suite == suite && one.components.contains(component))?;
        Some(EnginePackage {
            version: EngineVersion::of_release(version)?,
            names: if has_client { names } else { &names[..1] },
            package_version: version.into(),
            mirror: mirror.clone(),
        })
    };
    lines.iter().filter_map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Release;

    #[test]
    fn engines_are_found_in_other_suites_and_dockers_repository() {
        let host = tempfile::tempdir().unwrap();
        fs::create_dir_all(host.path().join("etc/apt")).unwrap();
        let lines = "deb [signed-by=/docker.asc] https://docker.example/linux/debian bookworm stable\n\
            deb [signed-by=/other.asc] https://other.example/debian bullseye stable";
        fs::write(host.path().join("etc/apt/sources.list"), lines).unwrap();
        let main = Mirror {
            uri: "http://mirror.example".into(),
            suite: "trixie".into(),
            components: "main",
            keyring: "/debian.gpg".into(),
        };
        let source = Source {
            release: Release::parse("Debian trixie").unwrap(),
            architecture: "amd64".into(),
            mirrors: vec![main],
        };
        let listed = "
             docker.io | 28.5.2+dfsg4-5 | http://mirror.example sid/main amd64 Packages
             docker.io | 20.10.24+dfsg1-1 | http://mirror.example bookworm/main amd64 Packages
            docker-cli | 28.5.2+dfsg4-5 | http://mirror.example sid/main amd64 Packages
             docker-ce | 5:29.0.1-1~trixie | https://docker.example/linux/debian trixie/stable amd64 Packages
             docker-ce | 5:24.0.9-1~bookworm | https://docker.example/linux/debian bookworm/stable amd64 Packages
             docker-ce | 5:23.0.0-1 | https://other.example/debian bullseye/stable amd64 Packages";
        let found = parse_madison(listed, &source.list_engine_mirrors(host.path()).unwrap());
        let describe = |one: &EnginePackage| {
            format!(
                "{} {} {} {}",
                one.version,
                one.names.join("+"),
                one.mirror.suite,
                one.mirror.keyring.display()
            )
        };
        let expected = [
            "28.5.2 docker.io+docker-cli sid /debian.gpg",
            "20.10.24 docker.io bookworm /debian.gpg",
            "29.0.1 docker-ce trixie /docker.asc",
            "24.0.9 docker-ce bookworm /docker.asc",
        ];
        assert_eq!(Vec::from_iter(found.iter().map(describe)), expected);
    }
}
