//! `install.sh`, with a release whose `skep` is a script, from a server on loopback.

use std::{
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use skep_tests::{
    Ran, Run,
    file_server::{Faults, FileServer},
    run::search_path,
};
use tempfile::TempDir;

/// Everything that the script runs, except curl and wget.
const PROGRAMS: [&str; 20] = [
    "awk",
    "cat",
    "cp",
    "cut",
    "dirname",
    "find",
    "getconf",
    "grep",
    "gzip",
    "head",
    "mkdir",
    "mktemp",
    "mv",
    "rm",
    "rmdir",
    "sha256sum",
    "tail",
    "tar",
    "uname",
    "wc",
];

/// A shell, a home directory, the programs on the PATH, and the files of a release.
struct Host {
    directory: TempDir,
    shell: Vec<&'static str>,
}

impl Host {
    /// A host with this program for downloads, or none.
    fn new(downloads: &str) -> Self {
        let host = Self { directory: TempDir::new().unwrap(), shell: vec!["sh"] };
        for directory in ["home", "bin", "release"] {
            fs_err::create_dir(host.path(directory)).unwrap();
        }
        for name in
            PROGRAMS.into_iter().chain(["sh", "tr", downloads]).filter(|name| !name.is_empty())
        {
            symlink(program(name), host.path("bin").join(name)).unwrap();
        }
        host
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Replaces a program.
    fn stub(&self, name: &str, script: &str) {
        let file = self.path("bin").join(name);
        // Not through the link.
        let _ = fs_err::remove_file(&file);
        executable(&file, script);
    }

    /// Creates a release with these additional files in its archive.
    fn release(&self, version: &str, files: &[&str]) -> PathBuf {
        self.release_for(&format!("{}-unknown-linux-gnu", std::env::consts::ARCH), version, files)
    }

    fn release_for(&self, target: &str, version: &str, files: &[&str]) -> PathBuf {
        let name = format!("skep-{version}-{target}");
        let content = self.path("content");
        let root = content.join(&name);
        let skep = format!(
            "#!/bin/sh\n[ \"$1\" = --version ] && echo 'skep {version}'\n\
             [ \"$1\" = ls ] && cat \"$HOME/clusters\"\nexit 0\n"
        );
        executable(&root.join("bin/skep"), &skep);
        fs_err::create_dir_all(root.join("lib/skep")).unwrap();
        fs_err::copy(script(), root.join("lib/skep/install.sh")).unwrap();
        for file in files {
            fs_err::create_dir_all(root.join(file).parent().unwrap()).unwrap();
            // Longer than the piece of a download that was cut.
            fs_err::write(root.join(file), noise(100_000)).unwrap();
        }
        let own = ["lib/skep/files", "lib/skep/install.sh"];
        let list = own.iter().chain(files).chain(&["bin/skep"]).map(|file| format!("./{file}\n"));
        fs_err::write(root.join(own[0]), list.collect::<String>()).unwrap();
        let release = self.path("release");
        fs_err::remove_dir_all(&release).unwrap();
        fs_err::create_dir(&release).unwrap();
        let archive = format!("{name}.tar.gz");
        Run::program("tar")
            .args(["-czf"])
            .args([release.join(&archive)])
            .args([&name])
            .directory(&content)
            .succeeds();
        fs_err::remove_dir_all(content).unwrap();
        let sums = Run::program("sha256sum").args([&archive]).directory(&release).succeeds();
        fs_err::write(release.join("SHA256SUMS"), sums.stdout).unwrap();
        release.join(archive)
    }

    /// Runs the script with the release of `from`.
    fn install(&self, from: &str, args: &[&str]) -> Run {
        let run =
            Run::program(program(self.shell[0])).args(&self.shell[1..]).args([script()]).args(args);
        let run = [
            "http_proxy",
            "https_proxy",
            "all_proxy",
            "HTTP_PROXY",
            "HTTPS_PROXY",
            "ALL_PROXY",
            "XDG_CACHE_HOME",
        ]
        .into_iter()
        .fold(run, |run, name| run.env(name, ""));
        run.env("PATH", self.path("bin")).env("HOME", self.path("home")).env("SKEP_RELEASES", from)
    }

    /// Installs from the release's directory.
    fn installs(&self, args: &[&str]) -> Ran {
        self.install(&self.path("release").display().to_string(), args).succeeds()
    }

    /// The files below the home directory.
    fn files(&self) -> Vec<String> {
        let home = self.path("home");
        let found = Run::program("find").args([&home]).args(["!", "-type", "d", "-printf", "%P\n"]);
        let mut files: Vec<_> = found.succeeds().stdout.lines().map(str::to_owned).collect();
        files.sort();
        files
    }
}

fn script() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../xtask/src/dist/install.sh")
}

fn program(name: &str) -> PathBuf {
    let path = search_path();
    let mut all = std::env::split_paths(&path).map(|directory| directory.join(name));
    all.find(|file| file.is_file()).unwrap_or_else(|| panic!("{name} is not installed"))
}

fn executable(file: &Path, text: &str) {
    fs_err::create_dir_all(file.parent().unwrap()).unwrap();
    skep_process::script::write_script(file, text).unwrap();
}

/// Bytes that gzip cannot shorten.
fn noise(length: usize) -> Vec<u8> {
    let next = |state: &mut u64| {
        // xorshift64
        *state ^= *state << 13;
        *state ^= *state >> 7;
        *state ^= *state << 17;
        Some(*state as u8)
    };
    std::iter::successors(Some(1_u64), |_| None)
        .flat_map(|mut state| std::iter::from_fn(move || next(&mut state)))
        .take(length)
        .collect()
}

#[test]
fn installs_upgrades_and_removes_in_every_shell() {
    for shell in [&["dash"][..], &["bash", "--posix"], &["busybox", "sh"]] {
        let mut host = Host::new("curl");
        host.shell = shell.to_vec();
        fs_err::write(host.path("home/clusters"), "").unwrap();
        host.release("0.9.0", &["share/man/man1/skep-old.1", "share/doc/skep/README.md"]);
        let ran = host.installs(&[]);
        assert!(ran.stdout.contains("installed skep 0.9.0 to "), "{shell:?}: {ran}");
        assert!(ran.stdout.contains("/.local/bin is not on the PATH"), "{ran}");

        host.release("0.10.0", &["share/man/man1/skep-new.1", "share/doc/skep/README.md"]);
        let ran = host.installs(&[]);
        assert!(ran.stdout.contains("from 0.9.0 to 0.10.0"), "{ran}");
        let expected = [
            ".local/bin/skep",
            ".local/lib/skep/files",
            ".local/lib/skep/install.sh",
            ".local/share/doc/skep/README.md",
            ".local/share/man/man1/skep-new.1",
            "clusters",
        ];
        assert_eq!(host.files(), expected);

        fs_err::write(host.path("home/clusters"), "lab\n").unwrap();
        let undo =
            ran.lines().into_iter().find_map(|line| line.strip_prefix("  undo: sh ")).unwrap();
        let undo = undo.replace(['\'', '"'], "").replace(" --uninstall", "");
        let uninstall = |args: &[&str]| {
            let run = Run::program(program(shell[0]))
                .args(&shell[1..])
                .args([&undo, "--uninstall"])
                .args(args);
            run.env("PATH", host.path("bin")).env("HOME", host.path("home"))
        };
        uninstall(&[]).exits(1).says("clusters exist: lab");
        uninstall(&["--force"]).succeeds();
        assert_eq!(host.files(), ["clusters"]);
    }
}

#[test]
fn a_refused_release_changes_nothing() {
    let host = Host::new("curl");
    host.release("0.2.0", &["share/doc/skep/README.md"]);
    host.installs(&[]);
    let before = host.files();
    let from = host.path("release").display().to_string();
    let refused = |args: &[&str], reason: &str| {
        host.install(&from, args).exits(1).says(reason).says("fix: ").prints_nothing();
        assert_eq!(host.files(), before, "after `{reason}`");
        assert_eq!(
            fs_err::read_dir(host.path("home/.local")).unwrap().count(),
            3,
            "after `{reason}`"
        );
    };

    host.release("0.1.9", &[]);
    refused(&[], "skep 0.2.0 is installed, which is newer than 0.1.9");
    host.release("0.2.0-rc.1", &[]);
    refused(&[], "newer than 0.2.0-rc.1");

    let archive = host.release("0.3.0", &["share/doc/skep/README.md"]);
    let whole = fs_err::read(&archive).unwrap();
    fs_err::write(&archive, &whole[..whole.len() / 2]).unwrap();
    refused(&[], "is truncated or was changed");
    let mut changed = whole.clone();
    changed[1000] ^= 1;
    fs_err::write(&archive, changed).unwrap();
    refused(&[], "is truncated or was changed");
    fs_err::write(&archive, whole).unwrap();

    host.stub(
        "tar",
        "#!/bin/sh\necho 'tar: skep: Cannot write: No space left on device' >&2; exit 2\n",
    );
    refused_keeping_the_download(&host, &from, &before);
    symlink_again(&host, "tar");

    let sums = host.path("release/SHA256SUMS");
    let text = fs_err::read_to_string(&sums).unwrap();
    fs_err::write(&sums, text.replace("linux-gnu", "linux-other")).unwrap();
    refused(&[], "has no checksum of an archive for");
    fs_err::remove_file(&sums).unwrap();
    refused(&[], "cannot download");
    fs_err::write(&sums, text).unwrap();

    let file = host.path("release/SHA256SUMS").display().to_string();
    refused(&["--prefix", &format!("{file}/below")], "cannot write to");
    refused(&["--from", "ftp://127.0.0.1/"], "neither a directory nor an http URL");
    refused(&["--from", "http://ann:secret@127.0.0.1:9"], "the URL contains a password");
    refused(&["--prefix"], "--prefix needs a value");
    refused(&["--prefx", "/srv"], "unknown option --prefx");
    host.stub("uname", "#!/bin/sh\necho Plan9\n");
    refused(&[], "skep does not run on Plan9");
    host.stub("getconf", "#!/bin/sh\necho glibc 2.17\n");
    symlink_again(&host, "uname");
    refused(&[], "has no checksum of an archive for");
}

/// A full disk: the verified download is kept for the next attempt.
fn refused_keeping_the_download(host: &Host, from: &str, before: &[String]) {
    host.install(from, &[]).exits(1).says("No space left on device").says("fix: free disk space");
    let after = host.files();
    let (kept, others): (Vec<_>, Vec<_>) =
        after.into_iter().partition(|file| file.starts_with(".cache/skep/"));
    assert_eq!(others, before);
    assert_eq!(kept.len(), 1);
    fs_err::remove_dir_all(host.path("home/.cache")).unwrap();
}

fn symlink_again(host: &Host, name: &str) {
    let file = host.path("bin").join(name);
    fs_err::remove_file(&file).unwrap();
    symlink(program(name), file).unwrap();
}

#[test]
fn an_interrupted_download_is_continued() {
    for client in ["curl", "wget"] {
        let host = Host::new(client);
        host.release("0.1.0", &["share/doc/skep/README.md"]);
        let cut = FileServer::start(
            &host.path("release"),
            Faults { cut_after: Some(40_000), no_ranges: false },
        );
        host.install(&cut.url(), &[]).succeeds();
        let ranges: Vec<_> = cut
            .requests()
            .iter()
            .filter_map(|line| Some(line.split_once(".gz ")?.1.to_owned()))
            .collect();
        assert_eq!(ranges, ["40000-", "80000-"], "{client}");

        // This server always sends half of the file from its beginning.
        let host = Host::new(client);
        host.release("0.1.0", &["share/doc/skep/README.md"]);
        let broken = FileServer::start(
            &host.path("release"),
            Faults { cut_after: Some(60_000), no_ranges: true },
        );
        host.install(&broken.url(), &[]).exits(1).says("fix: run this script again");
        assert!(host.files().iter().all(|file| file.starts_with(".cache/")), "{:?}", host.files());
    }
    let host = Host::new("");
    host.install("http://127.0.0.1:9", &[]).exits(1).says("neither curl nor wget is installed");
}

#[test]
fn downloads_use_the_proxy() {
    for client in ["curl", "wget"] {
        let host = Host::new(client);
        host.release("0.1.0", &[]);
        let proxy = FileServer::start(&host.path("release"), Faults::default());
        // Port 9 is closed: only the proxy can answer.
        let install = || host.install("http://127.0.0.1:9/v1", &[]);
        install().exits(1).says("behind a proxy, set https_proxy");
        install().env("http_proxy", proxy.url()).succeeds();
        assert_eq!(proxy.requests()[0], "GET http://127.0.0.1:9/v1/SHA256SUMS", "{client}");
        install().env("http_proxy", "http://127.0.0.1:9").exits(1).says("check the proxy");
    }
}

#[test]
fn a_mac_gets_the_program_for_its_processor() {
    // What uname and sysctl print: on Apple's processors, on those under Rosetta, and on Intel's.
    for (uname, is_arm, machine) in
        [("arm64", "1", "aarch64"), ("x86_64", "1", "aarch64"), ("x86_64", "", "x86_64")]
    {
        let host = Host::new("curl");
        host.stub("uname", &format!("#!/bin/sh\n[ $1 = -s ] && echo Darwin || echo {uname}\n"));
        host.stub("sysctl", &format!("#!/bin/sh\necho {is_arm}\n"));
        fs_err::remove_file(host.path("bin/sha256sum")).unwrap();
        let shasum =
            format!("#!/bin/sh\n[ \"$*\" = '-a 256' ] && {}\n", program("sha256sum").display());
        host.stub("shasum", &shasum);
        host.release("0.1.0", &[]);
        let from = host.path("release").display().to_string();
        host.install(&from, &[]).exits(1).says(&format!("an archive for Darwin on {machine}"));
        host.release_for(&format!("{machine}-apple-darwin"), "0.1.0", &[]);
        host.installs(&[]);
        assert!(host.path("home/.local/bin/skep").is_file());
    }
}

#[test]
fn the_action_installs_the_release_of_its_checkout() {
    let action = Path::new(env!("CARGO_MANIFEST_DIR")).join("../.github/actions/swarm");
    let text = fs_err::read_to_string(action.join("action.yml")).unwrap();
    let first_step = text.split_once("run: |\n").unwrap().1.split_once("\n\n").unwrap().0;
    let host = Host::new("curl");
    symlink(program("sed"), host.path("bin/sed")).unwrap();
    host.release("0.1.0", &[]);
    fs_err::copy(script(), host.path("release/install.sh")).unwrap();
    let server = FileServer::start(&host.path("release"), Faults::default());
    Run::program(program("bash"))
        .args(["-eo", "pipefail", "-c", first_step])
        .env("PATH", host.path("bin"))
        .env("HOME", host.path("home"))
        .env("XDG_CACHE_HOME", "")
        .env("no_proxy", "*")
        .env("RELEASE", "")
        .env("DOWNLOADS", server.url())
        .env("GITHUB_ACTION_PATH", action)
        .env("GITHUB_PATH", host.path("path"))
        .env("GITHUB_ENV", host.path("env"))
        .succeeds();
    let tag = concat!("v", env!("CARGO_PKG_VERSION"));
    assert_eq!(server.requests()[0], format!("GET /{tag}/install.sh"));
    let exported = fs_err::read_to_string(host.path("env")).unwrap();
    assert_eq!(exported, format!("SKEP_RELEASES={}/{tag}\n", server.url()));
}
