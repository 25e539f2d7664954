//! Container images of Debian packages, built without a registry. Each has more packages as a local
//! apt source, so that a test can install them without a network.

use std::{
    path::{Path, PathBuf},
    process,
    time::Duration,
};

use crate::{Run, host as engine, lab};

/// Time limit for downloading and installing the packages.
const BUILD_TIMEOUT: Duration = Duration::from_secs(480);

/// Downloads the packages `$2` with their dependencies to a local source in the root file system
/// `$1`.
const OFFER: &str = r#"
chroot "$1" apt-get install -y --no-install-recommends --download-only $offered
mkdir -p "$1/srv/packages"
mv "$1"/var/cache/apt/archives/*.deb "$1/srv/packages/"
cd "$1/srv/packages"
for file in *.deb; do
    dpkg-deb -f "$file"
    echo "Filename: ./$file"
    echo "Size: $(stat -c %s "$file")"
    echo "SHA256: $(sha256sum "$file" | cut -d " " -f 1)"
    echo
done >Packages
rm -rf "$1"/etc/apt/sources.list.d/* "$1"/var/lib/apt/lists/*
echo "deb [trusted=yes] file:/srv/packages ./" >"$1/etc/apt/sources.list"
"#;

/// The recipe of an image.
#[derive(Debug, Clone, Copy)]
pub struct Image {
    /// `NAME:TAG`
    pub name: &'static str,
    /// Debian's release.
    pub suite: &'static str,
    /// Installed packages besides apt and the required ones, separated by commas.
    pub packages: &'static str,
    /// Packages in the local source, separated by spaces.
    pub offered: &'static str,
    /// Shell commands for the root file system `$1`.
    pub customize: &'static str,
}

impl Image {
    /// Creates the image in the engine, once per build directory.
    ///
    /// # Panics
    /// If the packages cannot be downloaded or installed.
    #[track_caller]
    pub fn import(&self) {
        let _lock = self.lock();
        if !engine::has("image", self.name) {
            let archive = self.find_or_build().display().to_string();
            engine::docker(["import", &archive, self.name])
                .within(Duration::from_secs(120))
                .succeeds();
        }
    }

    /// Returns the path of the root file system's archive, which is built once per build directory.
    ///
    /// # Panics
    /// As [`import`](Self::import).
    #[track_caller]
    pub fn build_archive(&self) -> PathBuf {
        let _lock = self.lock();
        self.find_or_build()
    }

    fn path(&self) -> PathBuf {
        let folder = lab::target().join("images");
        fs_err::create_dir_all(&folder).expect("a directory can be made");
        folder.join(format!("{}.tar", self.name.replace(':', "-")))
    }

    /// Tests that start together wait for one build.
    fn lock(&self) -> std::fs::File {
        let lock =
            std::fs::File::create(self.path().with_extension("lock")).expect("a file can be made");
        lock.lock().expect("a file can be locked");
        lock
    }

    #[track_caller]
    fn find_or_build(&self) -> PathBuf {
        let archive = self.path();
        if !archive.is_file() {
            let new = archive.with_extension(format!("{}.new", process::id()));
            self.build(&new);
            fs_err::rename(&new, &archive).expect("a file can be renamed");
        }
        archive
    }

    #[track_caller]
    fn build(&self, result: &Path) {
        let offer = if self.offered.is_empty() { "" } else { OFFER };
        let customize =
            format!("set -eu\noffered='{}'\n{}{offer}", self.offered, self.customize.trim_start());
        let mut mmdebstrap = Run::program("mmdebstrap")
            .args(["--quiet", "--mode=root", "--variant=minbase", "--format=tar"])
            .args([format!("--include={}", self.packages)])
            .args([r#"--aptopt=APT::Install-Recommends "false""#])
            .args(
                ["doc", "locale", "man"]
                    .map(|it| format!("--dpkgopt=path-exclude=/usr/share/{it}/*")),
            )
            .args([format!("--customize-hook={}", customize.trim())])
            .env("LC_ALL", "C.UTF-8");
        for setting in ["Acquire::Check-Valid-Until", "Acquire::Check-Date"] {
            if let Some(value) = setting_of_apt(setting) {
                mmdebstrap = mmdebstrap.args([format!("--aptopt={setting} \"{value}\"")]);
            }
        }
        for (variable, setting) in
            [("http_proxy", "Acquire::http::Proxy"), ("https_proxy", "Acquire::https::Proxy")]
        {
            if let Some(proxy) = setting_of_apt(setting).filter(|proxy| proxy != "DIRECT") {
                mmdebstrap = mmdebstrap.env(variable, proxy);
            }
        }
        let mmdebstrap = mmdebstrap.args([self.suite]).args([result]);
        let line = host_mirror().map(|mirror| format!("deb {mirror} {} main", self.suite));
        mmdebstrap.args(line).within(BUILD_TIMEOUT).succeeds();
    }
}

/// The host's Debian mirror, if it runs Debian.
fn host_mirror() -> Option<String> {
    let release = fs_err::read_to_string("/etc/os-release").ok()?;
    let codename = release.lines().find_map(|line| line.strip_prefix("VERSION_CODENAME="))?;
    release.lines().find(|line| *line == "ID=debian")?;
    let format = "$(RELEASE) $(COMPONENT) $(REPO_URI)";
    let targets = ["indextargets", "--format", format, "Created-By: Packages"];
    let ran = Run::program("apt-get").args(targets).ends();
    let wanted = format!("{codename} main ");
    let uri = ran.stdout.lines().find_map(|line| line.strip_prefix(&wanted))?;
    Some(uri.trim_end_matches('/').to_owned())
}

fn setting_of_apt(name: &str) -> Option<String> {
    let ran = Run::program("apt-config").args(["shell", "VALUE", name]).ends();
    let value = ran.text().strip_prefix("VALUE='")?.strip_suffix('\'')?.to_owned();
    Some(value).filter(|value| !value.is_empty())
}
