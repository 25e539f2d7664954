//! Guest systems as archives: exported, changed in every way that should be noticed, and imported.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use fs_err as fs;
use ruzstd::encoding::{CompressionLevel, compress_to_vec};
use serde_json::{Value, json};
use skep_model::{Advise as _, Events};
use skep_os::{
    Builder, Entry, Import, OsError, Prebuilt, Release, Source, SourceError,
    archive::{ArchiveError, Exported, Kind},
    cache,
    import::{ImportError, ImportOutcome, Network},
    source::Distribution,
};
use tokio_util::sync::CancellationToken;

use super::server::{Server, Site};

/// A host with a scripted mmdebstrap, whose result has one program and one package.
struct Host {
    root: tempfile::TempDir,
}

impl Host {
    fn new() -> Self {
        let host = Self { root: tempfile::tempdir().unwrap() };
        let script = "#!/bin/sh\nset -e\n\
            for word; do case $word in */partial.tar) out=$word ;; esac; done\n\
            mkdir -p \"$TMPDIR/root/var/lib/dpkg\" && cd \"$TMPDIR/root\"\n\
            printf 'Package: bees\\nStatus: install ok installed\\nVersion: 1.2-3\\n' >var/lib/dpkg/status\n\
            touch -d \"@$SOURCE_DATE_EPOCH\" var/lib/dpkg/status\n\
            tar --sort=name --mtime=\"@$SOURCE_DATE_EPOCH\" -cf \"$out\" ./var\n\
            rm -r \"$TMPDIR/root\"\n";
        let program = host.path("mmdebstrap");
        skep_process::script::write_script(&program, script).unwrap();
        fs::create_dir(host.path("scratch")).unwrap();
        let id = rustix::process::geteuid().as_raw();
        for file in ["host/etc/subuid", "host/etc/subgid", "host/usr/bin/newuidmap"] {
            fs::create_dir_all(host.path(file).parent().unwrap()).unwrap();
            fs::write(host.path(file), format!("{id}:100000:65536\n")).unwrap();
        }
        host
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn builder(&self) -> Builder {
        let architecture = match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        };
        let release = Release { distribution: Distribution::Debian, suite: "trixie".into() };
        let source = Source { release, architecture: architecture.to_owned(), mirrors: Vec::new() };
        Builder::new(self.path("cache"), source)
            .with_mmdebstrap(self.path("mmdebstrap"))
            .with_scratch(self.path("scratch"))
            .with_host(self.path("host"))
    }

    async fn export(&self, name: &str) -> Result<Exported, OsError> {
        let (events, cancel) = (Events::none(), CancellationToken::new());
        self.builder().export(Kind::Container, &self.path(name), &events, &cancel).await
    }

    /// The archive of a new guest system.
    async fn archive(&self) -> PathBuf {
        self.export("guest.tar.zst").await.unwrap();
        self.path("guest.tar.zst")
    }
}

async fn import(
    cache: &Path,
    origin: &str,
    sha256: Option<&str>,
) -> Result<ImportOutcome, ImportError> {
    let import = Import::new(cache, origin.parse().unwrap())
        .with_digest(sha256.map(|digest| digest.parse().unwrap()));
    import.take(&Events::none(), &CancellationToken::new()).await
}

/// The error of an import into an empty cache, which has to stay empty.
async fn refused(archive: &[u8]) -> String {
    let home = tempfile::tempdir().unwrap();
    let (file, cache) = (home.path().join("guest.tar.zst"), home.path().join("cache"));
    fs::write(&file, archive).unwrap();
    let error = import(&cache, &file.to_string_lossy(), None).await.unwrap_err();
    assert_eq!(cache::list(&cache).unwrap(), []);
    assert!(!home.path().join("outside").exists());
    let fix = error.advice().and_then(|fix| fix.words().map(str::to_owned)).unwrap_or_default();
    format!("{error}\nfix: {fix}").replace(&*file.to_string_lossy(), "FILE")
}

/// The files of an archive, unpacked.
fn files(archive: &Path) -> Vec<(String, Vec<u8>)> {
    let packed = fs::read(archive).unwrap();
    let frame = ruzstd::decoding::StreamingDecoder::new(&packed[..]).unwrap();
    let mut tar = tar::Archive::new(frame);
    let entries = tar.entries().unwrap().map(|entry| {
        let mut entry = entry.unwrap();
        let mut content = Vec::new();
        std::io::Read::read_to_end(&mut entry, &mut content).unwrap();
        (entry.path().unwrap().to_string_lossy().into_owned(), content)
    });
    entries.collect()
}

/// An archive of these files, whatever their names are.
fn pack(files: &[(String, Vec<u8>)]) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        header.set_cksum();
        tar.append(&header, &content[..]).unwrap();
    }
    compress_to_vec(&*tar.into_inner().unwrap(), CompressionLevel::Fastest)
}

/// The archive with another manifest.
fn with_manifest(archive: &Path, change: impl Fn(&mut Value)) -> Vec<u8> {
    let mut files = files(archive);
    let mut manifest = serde_json::from_slice(&files[0].1).unwrap();
    change(&mut manifest);
    files[0].1 = serde_json::to_vec(&manifest).unwrap();
    pack(&files)
}

#[tokio::test]
async fn a_guest_system_is_the_same_on_another_host() {
    let (here, there) = (Host::new(), Host::new());
    let exported = here.export("guest.tar.zst").await.unwrap();
    let archive = here.path("guest.tar.zst");
    let origin = archive.to_string_lossy().into_owned();
    let taken = import(&there.path("cache"), &origin, Some(&exported.sha256)).await.unwrap();
    let ImportOutcome::Guest(Entry::Whole(image)) = taken else { panic!("{taken:?}") };
    assert_eq!(Some(&image), there.builder().cached().unwrap().as_ref());
    let built = here.builder().cached().unwrap().unwrap();
    assert_eq!(fs::read(&image.rootfs).unwrap(), fs::read(&built.rootfs).unwrap());
    assert_eq!((image.digest, image.release), (built.digest, built.release));
    let manifest: Value = serde_json::from_slice(&files(&archive)[0].1).unwrap();
    assert_eq!(manifest["packages"], json!({ "bees": "1.2-3" }));
}

#[tokio::test]
async fn two_builds_give_the_same_archive() {
    let (one, other) = (Host::new(), Host::new());
    let exported = one.export("one.tar.zst").await.unwrap();
    assert_eq!(exported, other.export("other.tar.zst").await.unwrap());
    let names: Vec<_> = files(&one.path("one.tar.zst")).into_iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["manifest.json", "rootfs.tar"]);
}

#[tokio::test]
async fn a_damaged_archive_leaves_nothing() {
    let host = Host::new();
    let archive = host.archive().await;
    let whole = fs::read(&archive).unwrap();
    let mut told = Vec::new();
    for length in [10, whole.len() / 2, whole.len() - 1] {
        let said = refused(&whole[..length]).await;
        assert!(said.starts_with("FILE is truncated or damaged: "), "{said}");
    }
    let mut changed = files(&archive);
    changed[1].1[600] ^= 1;
    told.push(refused(&pack(&changed)).await);
    changed.pop();
    told.push(refused(&pack(&changed)).await);
    told.push(refused(&[&whole[..], b"more"].concat()).await);
    insta::assert_snapshot!(told.join("\n"));
}

#[tokio::test]
async fn an_archive_for_others_says_for_whom() {
    let host = Host::new();
    let archive = host.archive().await;
    let told = [
        refused(&with_manifest(&archive, |manifest| manifest["schema"] = json!(2))).await,
        refused(&with_manifest(&archive, |manifest| manifest["schema"] = json!(0))).await,
        refused(&with_manifest(&archive, |manifest| manifest["digest"] = json!("../outside")))
            .await,
        refused(&with_manifest(&archive, |manifest| manifest["release"] = json!("Debian sid")))
            .await,
        refused(&pack(&[("etc/passwd".into(), Vec::new())])).await,
    ];
    insta::assert_snapshot!(told.join("\n"));
    let other = with_manifest(&archive, |manifest| manifest["architecture"] = json!("s390x"));
    let said = refused(&other).await;
    assert!(said.starts_with("FILE is for s390x processors, but this host has "), "{said}");
}

#[tokio::test]
async fn no_file_is_written_outside() {
    let host = Host::new();
    let archive = host.archive().await;
    let mut files = files(&archive);
    for name in ["../../outside", "/tmp/outside", "rootfs.tar"] {
        files.push((name.into(), b"wasps".to_vec()));
        let said = refused(&pack(&files)).await;
        assert!(said.contains(&format!("the unexpected file `{name}`")), "{said}");
        files.pop();
    }
}

#[tokio::test]
async fn an_existing_guest_system_stays_when_an_archive_is_damaged() {
    let host = Host::new();
    let archive = host.archive().await;
    let image = host.builder().cached().unwrap();
    let whole = fs::read(&archive).unwrap();
    fs::write(&archive, &whole[..whole.len() - 2]).unwrap();
    let error = import(&host.path("cache"), &archive.to_string_lossy(), None).await.unwrap_err();
    assert!(matches!(&error, ImportError::Archive(ArchiveError::Damaged { .. })), "{error}");
    assert_eq!(host.builder().cached().unwrap(), image);
}

#[tokio::test]
async fn a_download_that_was_cut_is_resumed() {
    let host = Host::new();
    let exported = host.export("guest.tar.zst").await.unwrap();
    let file = fs::read(host.path("guest.tar.zst")).unwrap();
    let server = Server::start(Site { cut: Some(100), ..Site::with(file) }).await;
    let there = Host::new();
    let cache = there.path("cache");
    let error = import(&cache, &server.url(), Some(&exported.sha256)).await.unwrap_err();
    assert!(matches!(error, ImportError::BrokenOff { done: 100, resumable: true, .. }), "{error}");
    server.site().cut = None;
    let taken = import(&cache, &server.url(), Some(&exported.sha256)).await.unwrap();
    assert_eq!(taken.digest(), host.builder().digest());
    assert_eq!(server.asked(), ["", "bytes=100-"]);
    // Nothing of the download is left beside the guest system.
    assert_eq!(skep_os::import::list(&cache).unwrap(), []);
}

/// The archive of `host`'s guest system as the only one of a release, which is in `place`.
async fn release(host: &Host, place: &str) -> Arc<Prebuilt> {
    let name = Kind::Container.file_name(std::env::consts::ARCH);
    let line = format!("{}  {name}\n", host.export(&name).await.unwrap().sha256);
    Arc::new(Prebuilt::new(&line, place, Network::default()).unwrap())
}

fn fedora() -> Result<Source, SourceError> {
    Err(SourceError::NotSupported { found: "Fedora Linux 42".into() })
}

#[tokio::test]
async fn a_host_that_cannot_build_takes_the_releases_guest_system() {
    let (maker, home) = (Host::new(), tempfile::tempdir().unwrap());
    let cache = home.path().join("cache");
    let prebuilt = release(&maker, &maker.root.path().to_string_lossy()).await;
    let (events, cancel) = (Events::none(), CancellationToken::new());

    let builder = Builder::of_host(&cache, fedora(), None).unwrap();
    let error = builder.ensure(&events, &cancel).await.unwrap_err();
    assert!(error.is_refusal() && error.to_string().contains("Fedora Linux 42"), "{error}");

    let builder = Builder::of_host(&cache, fedora(), Some(prebuilt)).unwrap();
    assert!(builder.preflight()[0].found.starts_with("prebuilt, from "));
    let image = builder.ensure(&events, &cancel).await.unwrap();
    assert_eq!(image.digest, maker.builder().digest());
    // From then on the host needs no release.
    let later = Builder::of_host(&cache, fedora(), None).unwrap();
    assert_eq!(later.cached().unwrap(), Some(image));
}

#[tokio::test]
async fn a_host_that_cannot_build_takes_the_releases_iso() {
    let (maker, host) = (Host::new(), Host::new());
    let (events, cancel) = (Events::none(), CancellationToken::new());
    // The archive of a small ISO stands in for a build, which takes minutes.
    let mut manifest: Value = serde_json::from_slice(&files(&maker.archive().await)[0].1).unwrap();
    manifest["kind"] = json!("iso");
    manifest["digest"] = json!(maker.builder().iso_digest());
    manifest["kernel"] = json!("6.12");
    manifest["files"] = json!([{"name": "skep.iso", "size": 4, "sha256": super::sha256(b"disc")}]);
    let content = [
        ("manifest.json".into(), manifest.to_string().into()),
        ("skep.iso".into(), b"disc".into()),
    ];
    fs::write(maker.path("built"), pack(&content)).unwrap();
    import(&maker.path("cache"), &maker.path("built").to_string_lossy(), None).await.unwrap();
    let name = Kind::Iso.file_name(std::env::consts::ARCH);
    let exported = maker.builder().export(Kind::Iso, &maker.path(&name), &events, &cancel).await;
    let listed = format!("{}  {name}", exported.unwrap().sha256);
    let prebuilt = Prebuilt::new(&listed, &maker.path("").to_string_lossy(), Network::default());

    let cache = host.path("cache");
    let checks = Builder::of_host(&cache, fedora(), None).unwrap().preflight_iso();
    assert_eq!(
        checks.iter().map(|check| check.fix.hint()).collect::<Vec<_>>(),
        [Some(skep_model::Hint::ImportGuestSystem)]
    );

    let builder = Builder::of_host(&cache, fedora(), prebuilt.map(Into::into)).unwrap();
    let checks = builder.preflight_iso();
    assert!(checks.len() == 2 && checks[0].found.starts_with("prebuilt, from "), "{checks:?}");
    let image = builder.ensure_iso(&events, &cancel).await.unwrap();
    assert_eq!((fs::read(&image.iso).unwrap(), &*image.kernel_release), (b"disc".to_vec(), "6.12"));
    let later = Builder::of_host(&cache, fedora(), None).unwrap();
    assert_eq!(later.cached_iso().unwrap(), Some(image));
}

#[tokio::test]
async fn without_the_releases_guest_system_one_is_built_or_the_reason_is_told() {
    let (maker, host) = (Host::new(), Host::new());
    let server = Server::start(Site { status: Some("404 Not Found"), ..Site::default() }).await;
    let place = server.url();
    let prebuilt = release(&maker, &place).await;
    let (events, cancel) = (Events::none(), CancellationToken::new());

    let cache = host.path("cache");
    let builder = Builder::of_host(&cache, fedora(), Some(prebuilt.clone())).unwrap();
    let error = builder.ensure(&events, &cancel).await.unwrap_err();
    let cause = std::error::Error::source(&error).unwrap().to_string();
    assert!(cause.contains("404 Not Found"), "{error}: {cause}");

    let source = Ok(host.builder().source().clone());
    let builder = Builder::of_host(&cache, source, Some(prebuilt)).unwrap();
    let builder = builder
        .with_mmdebstrap(host.path("mmdebstrap"))
        .with_scratch(host.path("scratch"))
        .with_host(host.path("host"));
    let image = builder.ensure(&events, &cancel).await.unwrap();
    assert_eq!(image.digest, host.builder().digest());
    assert_eq!(server.asked().len(), 2);
}

#[tokio::test]
async fn the_guest_system_of_an_earlier_release_is_used_once_imported() {
    let (maker, host) = (Host::new(), Host::new());
    let (cache, earlier) = (host.path("cache"), "8".repeat(64));
    // The first archives of format 1 have no revision.
    let archive = with_manifest(&maker.archive().await, |manifest| {
        manifest.as_object_mut().unwrap().remove("revision").unwrap();
        manifest["digest"] = json!(earlier);
    });
    fs::write(host.path("earlier.tar.zst"), archive).unwrap();
    import(&cache, &host.path("earlier.tar.zst").to_string_lossy(), None).await.unwrap();
    let prebuilt = release(&maker, &maker.root.path().to_string_lossy()).await;
    let chosen = |prebuilt| Builder::of_host(&cache, fedora(), prebuilt).unwrap();
    let (events, cancel) = (Events::none(), CancellationToken::new());
    let image = chosen(Some(prebuilt.clone())).ensure(&events, &cancel).await.unwrap();
    assert_eq!(image.digest, earlier);

    // If the earlier release has cached it, it only serves a host that cannot get the current one.
    fs::remove_file(cache.join(&earlier).join("imported")).unwrap();
    assert_eq!(chosen(None).digest(), earlier);
    assert_eq!(chosen(Some(prebuilt)).digest(), maker.builder().digest());

    import(&cache, &maker.path("guest.tar.zst").to_string_lossy(), None).await.unwrap();
    assert_eq!(chosen(None).digest(), maker.builder().digest());
}
