//! Templates are created once, completely or not at all, and rejected after changes. These tests
//! need no machine.

use std::{
    fmt,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

use fs_err as fs;
use skep_model::Events;
use skep_os::{
    Builder, Entry, OsError, Source, Template, TemplateKey, VmImage, cache,
    source::{Distribution, Release},
};
use tokio_util::sync::CancellationToken;

#[derive(Debug)]
struct Refused;

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("no machine today")
    }
}

impl std::error::Error for Refused {}

fn builder(cache: &Path) -> Builder {
    let release = Release { distribution: Distribution::Debian, suite: "trixie".into() };
    let source = Source { release, architecture: "amd64".into(), mirrors: Vec::new() };
    Builder::new(cache, source)
}

fn key(part: &str) -> TemplateKey {
    let [kernel, initramfs, base] = ["kernel", "initramfs", "base"].map(PathBuf::from);
    let image = VmImage {
        kernel,
        initramfs,
        base,
        digest: "ab".repeat(32),
        size: 1,
        release: "Debian trixie".into(),
        architecture: "amd64".into(),
        kernel_release: "6.12".into(),
        engine: None,
        built: UNIX_EPOCH,
    };
    TemplateKey::new(&image, 1 << 20, "1 MB".into(), &[part.to_owned()])
}

/// Creates a template if missing: the result, and how often the machine was requested.
async fn ensure(
    builder: &Builder,
    key: &TemplateKey,
    works: bool,
) -> (Result<Template, OsError>, u32) {
    let (events, cancel) = (Events::none(), CancellationToken::new());
    let mut asked = 0;
    let made = builder.ensure_template(key, &events, &cancel, async |directory| {
        asked += 1;
        let [memory, state, data] = Template::files_in(directory);
        let memory = fs::metadata(memory).unwrap();
        assert_eq!((memory.len(), memory.permissions().mode() & 0o777), (1 << 20, 0o600));
        fs::write(state, "devices").unwrap();
        fs::write(data, "disk").unwrap();
        if works { Ok(()) } else { Err(Refused) }
    });
    (made.await, asked)
}

#[tokio::test]
async fn one_is_made_for_each_key_and_found_again() {
    let home = tempfile::tempdir().unwrap();
    let builder = builder(home.path());
    let (made, asked) = ensure(&builder, &key("a"), true).await;
    let made = made.unwrap();
    assert_eq!((made.name.as_str(), asked), ("Debian trixie, 1 MB", 1));
    let (again, asked) = ensure(&builder, &key("a"), true).await;
    assert_eq!((again.unwrap(), asked), (made.clone(), 0));
    let (other, asked) = ensure(&builder, &key("b"), true).await;
    assert_eq!(asked, 1);
    assert_ne!(other.unwrap().digest, made.digest);

    assert!(cache::list(home.path()).unwrap().contains(&Entry::Template(made.clone())));
    cache::remove(home.path(), &made.digest).unwrap();
    assert_eq!(Template::find(home.path(), &made.digest).unwrap(), None);
}

#[tokio::test]
async fn one_that_could_not_be_made_leaves_nothing() {
    let home = tempfile::tempdir().unwrap();
    let builder = builder(home.path());
    let (made, _) = ensure(&builder, &key("a"), false).await;
    let error = made.unwrap_err();
    assert!(matches!(&error, OsError::Template(source) if source.is::<Refused>()), "{error:?}");
    assert_eq!(cache::list(home.path()).unwrap(), []);
    let (made, asked) = ensure(&builder, &key("a"), true).await;
    assert_eq!((made.is_ok(), asked), (true, 1));
}

#[tokio::test]
async fn a_changed_template_is_recreated() {
    let home = tempfile::tempdir().unwrap();
    let builder = builder(home.path());
    for name in ["memory", "state", "data.img"] {
        let (made, _) = ensure(&builder, &key("a"), true).await;
        let made = made.unwrap();
        let file = home.path().join(&made.digest).join(name);
        let before = fs::read(&file).unwrap();
        fs::write(&file, &before[..before.len() / 2]).unwrap();
        assert_eq!(Template::find(home.path(), &made.digest).unwrap(), None, "{name} is cut short");
        let (_, asked) = ensure(&builder, &key("a"), true).await;
        assert_eq!(asked, 1, "{name}");
        fs::remove_file(&file).unwrap();
        assert_eq!(Template::find(home.path(), &made.digest).unwrap(), None, "{name} is gone");
    }
}

#[tokio::test]
async fn a_cancelled_one_leaves_nothing() {
    let home = tempfile::tempdir().unwrap();
    let (events, cancel) = (Events::none(), CancellationToken::new());
    let builder = builder(home.path());
    let key = key("a");
    let made = builder.ensure_template(&key, &events, &cancel, async |_| {
        cancel.cancel();
        Err(Refused)
    });
    assert!(matches!(made.await, Err(OsError::Cancelled)));
    assert_eq!(cache::list(home.path()).unwrap(), []);
}

#[tokio::test]
async fn swarm_templates_are_limited_by_number_and_age() {
    const DAY: Duration = Duration::from_secs(24 * 60 * 60);
    let home = tempfile::tempdir().unwrap();
    let (cache, builder) = (home.path(), builder(home.path()));
    let machines = [ensure(&builder, &key("machine"), true).await.0.unwrap()];
    let now = machines[0].made;
    let (events, cancel) = (Events::none(), CancellationToken::new());
    let swarms = ["a", "b", "c", "d"]
        .map(|name| TemplateKey::of_swarm(&machines, name.into(), &[name.into()]).unwrap());
    for (swarm, last_use) in swarms.iter().zip([4, 1, 3, 2]) {
        let save = async |directory: &Path| {
            fs::create_dir(directory.join("m"))?;
            Template::files_in(&directory.join("m"))
                .iter()
                .try_for_each(|file| fs::write(file, "x"))
        };
        builder.ensure_template(swarm, &events, &cancel, save).await.unwrap();
        Template::use_swarm(cache, swarm.digest(), now + DAY * last_use).unwrap().unwrap();
    }
    let left_after = |days: u32| {
        Template::prune_swarms(cache, now + DAY * days).unwrap();
        let found = swarms.iter().filter_map(|key| Template::find(cache, key.digest()).unwrap());
        found.map(|template| template.name).collect::<String>()
    };
    assert_eq!(left_after(29), "acd");
    fs::write(cache.join(swarms[0].digest()).join("m/memory"), "damaged").unwrap();
    assert_eq!(Template::use_swarm(cache, swarms[0].digest(), now).unwrap(), None);
    assert_eq!(Template::swarms(cache).unwrap().len(), 2);
    assert_eq!(left_after(31), "");
    assert!(Template::find(cache, &machines[0].digest).unwrap().is_some());
}
