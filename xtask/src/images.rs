//! `cargo xtask images`: builds the container images for tests and the demo from Debian packages,
//! so that no registry is needed.
//!
//! | image | contents |
//! |---|---|
//! | `localhost/nginx:1.22` | nginx of Debian 12, and busybox |
//! | `localhost/nginx:1.26` | nginx of Debian 13, and busybox |
//! | `ping:latest` | busybox: a shell, `ping`, `wget` and the like; `localhost/ping:1` in the demo |
//! | `localhost/caddy:2` | Caddy and the ACME server Pebble of Debian unstable, and busybox; only for tests and benchmarks |
//! | `localhost/python:3.13`, `localhost/postgres:17` | the [stand-ins](stand_ins) for the example application; only for tests and the recording |
//! | `localhost/docker:cli`, `localhost/restic:0.18` | the [tools] of scheduled jobs and backups; only for tests and benchmarks |
//! | `localhost/ntfy:2` | the ntfy server of Debian unstable, which receives alerts; only for tests |
//! | `localhost/mariadb:11` | MariaDB of Debian 13; only for a long test |
//! | `localhost/redis:8` | Redis, SQLite and busybox; only for tests |
//!
//! With `localhost/`, an engine cannot pull Docker Hub's nginx instead.
//!
//! Each is an archive in the format of `docker save` in `target/images`, built once. nginx logs to
//! standard output and error, and returns the container's name in the header `X-Served-By`.
//!
//! The image supports rolling updates without lost requests: a health check, so that a new task
//! gets requests only when it answers; and a delayed stop, until all nodes have removed the old
//! task from their mesh.

mod archive;
mod layer;
pub(crate) mod packages;
pub(crate) mod stand_ins;
mod tools;

use std::{
    fs,
    path::{Path, PathBuf},
    time::Instant,
};

use anyhow::{Context as _, Result};

use crate::run::{Work, human};

/// An image to build.
#[derive(Debug, Clone, Copy)]
struct Image {
    tag: &'static str,
    /// The Debian release of its packages.
    suite: &'static str,
    /// Packages, without their dependencies.
    packages: &'static str,
    /// A text that its programs must contain: the version in its tag.
    proof: &'static str,
    command: &'static str,
    contents: Contents,
}

/// What an image has besides busybox. The texts are part of the recipe, so a changed one builds the image again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Contents {
    /// Only the programs of its packages.
    Programs,
    Nginx,
    Tools,
    /// The programs, and all libraries of the packages.
    Libraries,
    Python {
        requirements: &'static str,
    },
    Postgres {
        script: &'static str,
    },
    /// As `Libraries`, with the script that starts the server.
    Server {
        script: &'static str,
    },
}

const NGINX: Image = Image {
    tag: "localhost/nginx:1.22",
    suite: "bookworm",
    packages: "nginx,busybox-static",
    proof: "nginx/1.22.",
    command: layer::SERVE,
    contents: Contents::Nginx,
};

/// All images.
const IMAGES: [Image; 3] = [
    NGINX,
    Image { tag: "localhost/nginx:1.26", suite: "trixie", proof: "nginx/1.26.", ..NGINX },
    Image {
        tag: "ping:latest",
        suite: "trixie",
        packages: "busybox-static",
        proof: "BusyBox v1.",
        command: "sh",
        contents: Contents::Programs,
    },
];

/// The stable releases have Caddy 2.6, which closes WebSockets at each change of its configuration.
const CADDY: Image = Image {
    tag: "localhost/caddy:2",
    suite: "sid",
    packages: "caddy,pebble,busybox-static",
    proof: "stream_close_delay",
    command: "sh",
    contents: Contents::Programs,
};

const NTFY: Image = Image {
    tag: "localhost/ntfy:2",
    packages: "ntfy,busybox-static",
    proof: "visitor-request-limit-burst",
    contents: Contents::Libraries,
    ..CADDY
};

const REDIS: Image = Image {
    tag: "localhost/redis:8",
    suite: "trixie",
    packages: "redis-server,sqlite3,busybox-static",
    proof: "appendfsync",
    command: "redis-server",
    contents: Contents::Libraries,
};

/// Change this number if the same description builds a different image.
const RECIPE: u32 = 7;

/// Builds missing images and returns all archives, in the table's order.
pub(crate) async fn perform(work: &Work) -> Result<Vec<PathBuf>> {
    let mut archives = Vec::new();
    for image in &IMAGES {
        let archive = ensure_archive(work, image, |line| println!("   {line}")).await?;
        println!("   {}", archive.strip_prefix(&work.root).unwrap_or(&archive).display());
        archives.push(archive);
    }
    Ok(archives)
}

/// Builds the missing images of all tests, and passes a message about each to `line`.
pub(crate) async fn build_all(work: &Work, line: impl Fn(&str)) -> Result<()> {
    let others =
        [stand_ins::PYTHON, stand_ins::POSTGRES, REDIS, tools::DOCKER, tools::RESTIC, CADDY, NTFY];
    for image in IMAGES.iter().chain(&others) {
        ensure_archive(work, image, &line).await?;
    }
    Ok(())
}

/// Builds the missing images of the demo without output, and returns their archives.
pub(crate) async fn demo_archives(work: &Work) -> Result<Vec<PathBuf>> {
    let [old, new, ping] = IMAGES;
    let mut archives = Vec::new();
    // For `ping:latest`, each task would first wait for a public registry.
    for image in [old, new, Image { tag: "localhost/ping:1", ..ping }] {
        archives.push(ensure_archive(work, &image, |_| {}).await?);
    }
    Ok(archives)
}

/// Builds an image if it is missing, and returns its archive.
async fn ensure_archive(work: &Work, image: &Image, mut line: impl FnMut(&str)) -> Result<PathBuf> {
    let folder = work.target().join("images");
    fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    let name = image.tag.trim_start_matches("localhost/").replace(':', "-");
    let archive = folder.join(format!("{name}.tar"));
    let stamp = archive.with_extension("recipe");
    let recipe = format!("{RECIPE} {image:?}");
    let made = fs::read_to_string(&stamp).is_ok_and(|made| made == recipe);
    if !(made && archive.is_file()) {
        let started = Instant::now();
        build_image(work, image, &archive)
            .await
            .with_context(|| format!("cannot create {}", image.tag))?;
        fs::write(&stamp, recipe).with_context(|| format!("cannot write {}", stamp.display()))?;
        line(&format!("built {} ({})", image.tag, human(started.elapsed())));
    }
    Ok(archive)
}

/// Returns the archive of `localhost/caddy:2`, which is built if it is missing.
pub(crate) async fn caddy_archive(work: &Work) -> Result<PathBuf> {
    ensure_archive(work, &CADDY, |line| println!("   {line}")).await
}

/// Returns the archives of `localhost/python:3.13` and `localhost/postgres:17`, which are built if they are missing.
pub(crate) async fn stand_in_archives(work: &Work) -> Result<[PathBuf; 2]> {
    let python = ensure_archive(work, &stand_ins::PYTHON, |line| println!("   {line}")).await?;
    Ok([python, postgres_archive(work).await?])
}

/// Builds `localhost/mariadb:11`, if it is missing.
pub(crate) async fn build_mariadb(work: &Work) -> Result<()> {
    ensure_archive(work, &stand_ins::MARIADB, |line| println!("   {line}")).await.map(drop)
}

/// Returns the archives of `localhost/docker:cli` and `localhost/restic:0.18`, which are built if they are missing.
pub(crate) async fn tool_archives(work: &Work) -> Result<[PathBuf; 2]> {
    let ensure = |image| ensure_archive(work, image, |line| println!("   {line}"));
    Ok([ensure(&tools::DOCKER).await?, ensure(&tools::RESTIC).await?])
}

/// Builds `localhost/postgres:17` if it is missing, and returns its archive.
pub(crate) async fn postgres_archive(work: &Work) -> Result<PathBuf> {
    ensure_archive(work, &stand_ins::POSTGRES, |line| println!("   {line}")).await
}

/// Builds missing images, and returns the archive of `localhost/nginx:1.26`.
pub(crate) async fn nginx_archive(work: &Work) -> Result<PathBuf> {
    let archives = perform(work).await?;
    let nginx = archives.into_iter().find(|archive| archive.ends_with("nginx-1.26.tar"));
    nginx.context("nginx image not found")
}

/// Writes the archive of a new image with this many megabytes of random bytes.
pub(crate) fn write_random_image(archive: &Path, megabytes: usize) -> Result<()> {
    let image = Image {
        tag: "filler:latest",
        suite: "",
        packages: "",
        proof: "",
        command: "sh",
        contents: Contents::Programs,
    };
    let file = fs::File::create(archive).context("cannot create the archive")?;
    archive::write(&image, &layer::random_layer(megabytes << 20)?, file)
}

async fn build_image(work: &Work, image: &Image, archive: &Path) -> Result<()> {
    // The next run overwrites files of a killed one.
    let (packages, unfinished) =
        (archive.with_extension("packages"), archive.with_extension("new"));
    packages::extract(work, image, &packages).await?;
    let is_wanted = match image.contents {
        Contents::Programs | Contents::Nginx => layer::is_wanted,
        Contents::Tools => |path: &str| layer::is_wanted(path) || tools::is_wanted(path),
        _ => |path: &str| layer::is_wanted(path) || stand_ins::is_wanted(path),
    };
    let mut layer = layer::start_layer(image, &packages, is_wanted)?;
    match image.contents {
        Contents::Programs | Contents::Libraries => {}
        Contents::Nginx => layer::add_nginx(&mut layer)?,
        Contents::Tools => tools::add_applets(&mut layer)?,
        Contents::Python { requirements } => {
            let wheels = archive.with_extension("wheels");
            stand_ins::add_python(work, &mut layer, requirements, &wheels).await?;
        }
        Contents::Server { script } => {
            layer::add_program(&mut layer, &format!("usr/bin/{}", layer::SERVE), script)?;
        }
        Contents::Postgres { script } => stand_ins::add_postgres(&mut layer, script)?,
    }
    let layer = layer.into_inner().context("cannot finish the layer")?;
    let file = fs::File::create(&unfinished).context("cannot create the archive")?;
    archive::write(image, &layer, file).context("cannot write the archive")?;
    fs::rename(&unfinished, archive).context("cannot put the archive in its place")?;
    fs::remove_file(&packages).context("cannot remove the packages")
}
