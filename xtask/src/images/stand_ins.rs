//! Stand-ins for `python:3.13-slim` and `postgres:17`, the public images of the example application, and for `mariadb:11`.
//!
//! The stand-in for Python contains the wheels of the example's requirements, so that the Dockerfile's `pip install` runs
//! unchanged without a network.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context as _, Result};

use super::{
    Contents, Image,
    layer::{Layer, SERVE, add_file, add_link, add_program},
};
use crate::{run::Work, setup};

/// The example's `requirements.txt`.
pub(crate) const REQUIREMENTS: &str = include_str!("../../../docs/examples/shop/requirements.txt");

const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(5 * 60);

pub(super) const PYTHON: Image = Image {
    tag: "localhost/python:3.13",
    suite: "trixie",
    packages: "python3,python3-pip,bash,busybox-static",
    proof: "python3.13",
    command: "python",
    contents: Contents::Python { requirements: REQUIREMENTS },
};

pub(super) const POSTGRES: Image = Image {
    tag: "localhost/postgres:17",
    suite: "trixie",
    packages: "postgresql-17,busybox-static",
    proof: "(PostgreSQL) 17.",
    command: SERVE,
    contents: Contents::Postgres { script: include_str!("postgres.sh") },
};

pub(super) const MARIADB: Image = Image {
    tag: "localhost/mariadb:11",
    suite: "trixie",
    packages: "mariadb-server-core,mariadb-client,busybox-static",
    proof: "-MariaDB",
    command: SERVE,
    contents: Contents::Server { script: include_str!("mariadb.sh") },
};

/// Large libraries that the packages depend on, and that the example never loads.
const UNUSED_LIBRARIES: [&str; 4] = ["libLLVM", "libz3", "libperl", "libdb-"];

const MARIADB_PROGRAMS: [&str; 6] = [
    "mariadb",
    "mariadb-admin",
    "mariadb-dump",
    "mariadb-install-db",
    "mariadbd",
    "my_print_defaults",
];

/// Returns whether a file of the packages belongs to Python, a database or their libraries.
pub(super) fn is_wanted(path: &str) -> bool {
    match Vec::from_iter(path.split('/')).as_slice() {
        // The first file forbids `pip install`, and the directory is for PostgreSQL's compiler.
        [.., "EXTERNALLY-MANAGED"] | ["usr", "lib", "postgresql", _, "lib", "bitcode", ..] => false,
        ["usr", "bin", "bash" | "pip" | "python3" | "python3.13"]
        | ["usr", "bin", "redis-check-rdb" | "redis-cli" | "redis-server" | "sqlite3"]
        | ["usr", "lib", "python3" | "python3.13" | "postgresql", ..]
        | ["usr", "share", "postgresql", ..]
        | ["usr", "share", "zoneinfo", "UTC" | "Etc", ..] => true,
        ["usr", "share", "mariadb", ..] => true,
        ["usr", "bin" | "sbin", name] => MARIADB_PROGRAMS.contains(name),
        ["usr", "lib", _, library] => {
            library.contains(".so") && !UNUSED_LIBRARIES.iter().any(|it| library.starts_with(it))
        }
        _ => false,
    }
}

/// Downloads the wheels of `requirements` by way of `folder`, and adds them as pip's only source.
pub(super) async fn add_python(
    work: &Work,
    layer: &mut Layer,
    requirements: &str,
    folder: &Path,
) -> Result<()> {
    let pip = setup::prepare_pip(work, "download").await?;
    let pip = pip.args(["--python-version=3.13", "--dest"]).arg(folder).args(requirements.lines());
    pip.deadline(work.deadline(DOWNLOAD_TIMEOUT)).run(&work.cancel).await?;
    layer.mode(tar::HeaderMode::Deterministic);
    layer.append_dir_all("wheels", folder).context("cannot add the wheels")?;
    fs::remove_dir_all(folder).context("cannot remove the wheels")?;
    add_file(layer, "etc/pip.conf", "[global]\nno-index = true\nfind-links = /wheels\n")?;
    // pip does not start without a bundle of CAs, although it opens no connection.
    let unused = rcgen::generate_simple_self_signed([]).context("cannot create a certificate")?;
    add_file(layer, "etc/ssl/certs/ca-certificates.crt", &unused.cert.pem())?;
    add_link(layer, "usr/bin/chown", "busybox")?;
    add_link(layer, "usr/bin/python", "python3")
}

/// Adds the script that starts the server, and puts the clients on the `PATH`.
pub(super) fn add_postgres(layer: &mut Layer, script: &str) -> Result<()> {
    for client in ["pg_dump", "pg_dumpall", "pg_isready", "psql"] {
        let program = format!("/usr/lib/postgresql/17/bin/{client}");
        add_link(layer, &format!("usr/bin/{client}"), &program)?;
    }
    add_program(layer, &format!("usr/bin/{SERVE}"), script)
}
