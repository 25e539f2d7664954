//! The one layer of an image: from the packages the program and its libraries, and a few files
//! of our own.

use std::{
    fs,
    io::{self, Read as _},
    path::Path,
};

use anyhow::{Context as _, Result, bail};
use tar::{Builder, EntryType, Header};

use super::Image;

/// The tar of a layer that is being written.
pub(super) type Layer = Builder<Vec<u8>>;

/// The programs that busybox provides, each selected by the name of its link.
const APPLETS: [&str; 44] = [
    "ash", "awk", "cat", "chmod", "cp", "date", "dd", "df", "echo", "env", "expr", "false", "find",
    "grep", "head", "hostname", "httpd", "id", "ip", "kill", "ln", "ls", "mkdir", "mount", "mv",
    "nc", "nslookup", "ping", "printf", "ps", "rm", "sed", "seq", "sh", "sleep", "sort", "tail",
    "test", "top", "touch", "true", "wc", "wget", "yes",
];

/// nginx's configuration: the answer to a request.
const PAGE: &str =
    "<!DOCTYPE html>\n<title>Welcome to nginx!</title>\n<h1>Welcome to nginx!</h1>\n";

const CONFIGURATION: &str = "\
user nobody nogroup;
worker_processes 1;
pid /run/nginx.pid;
error_log /dev/stderr notice;
events { worker_connections 1024; }
http {
    include mime.types;
    access_log /dev/stdout;
    add_header X-Served-By $hostname;
    server {
        listen 80;
        root /usr/share/nginx/html;
    }
}
";

/// The script that runs an image's server.
pub(super) const SERVE: &str = "serve";

/// On a stop signal, nginx serves requests for another `$LINGER` seconds, until no node's mesh
/// routes here, then finishes open requests. An engine that stops sends the signal twice.
const SERVE_SCRIPT: &str = "\
#!/bin/sh
nginx -g 'daemon off;' &
trap 'trap \"\" TERM; sleep ${LINGER:-5}; kill -QUIT $!; wait; exit 0' TERM
wait
";

const PASSWD: &str = "root:x:0:0:root:/root:/bin/sh\npostgres:x:999:999::/:/bin/sh\n\
    nobody:x:65534:65534:nobody:/:/bin/false\n";
const GROUP: &str = "root:x:0:\nnogroup:x:65534:\n";

/// Starts a layer with busybox, the users, and the wanted files of the packages' tar.
pub(super) fn start_layer(
    image: &Image,
    packages: &Path,
    is_wanted: fn(&str) -> bool,
) -> Result<Layer> {
    let mut layer = Builder::new(Vec::new());
    for (folder, mode) in [("tmp", 0o1777), ("run", 0o755), ("root", 0o700), ("etc", 0o755)] {
        add_directory(&mut layer, folder, mode)?;
    }
    let proven = copy_wanted_files(image, packages, is_wanted, &mut layer)
        .context("cannot read the packages")?;
    if !proven {
        bail!("`{}` is nowhere in the packages of {}", image.proof, image.suite);
    }
    add_file(&mut layer, "etc/passwd", PASSWD)?;
    add_file(&mut layer, "etc/group", GROUP)?;
    // A link's target is the path as the container sees it.
    for applet in APPLETS {
        add_link(&mut layer, &format!("usr/bin/{applet}"), "busybox")?;
    }
    Ok(layer)
}

/// Adds nginx's script, configuration and page.
pub(super) fn add_nginx(layer: &mut Layer) -> Result<()> {
    add_program(layer, &format!("usr/bin/{SERVE}"), SERVE_SCRIPT)?;
    // nginx creates its directories for bodies and proxies in the first, and opens its first
    // log in the second before it has read where its logs go.
    for folder in ["var", "var/lib", "var/lib/nginx", "var/log", "var/log/nginx"] {
        add_directory(layer, folder, 0o755)?;
    }
    add_link(layer, "var/log/nginx/error.log", "/dev/stderr")?;
    add_file(layer, "etc/nginx/nginx.conf", CONFIGURATION)?;
    add_file(layer, "usr/share/nginx/html/index.html", PAGE)
}

/// A layer with one file of random bytes, which do not compress.
pub(super) fn random_layer(length: usize) -> Result<Vec<u8>> {
    let mut layer = Builder::new(Vec::new());
    let chance = fs::File::open("/dev/urandom").context("there is no chance")?;
    let mut header = root_header(EntryType::Regular, 0o644, length);
    layer.append_data(&mut header, "filler", chance.take(length as u64))?;
    layer.into_inner().context("cannot finish the layer")
}

/// Copies the wanted files from the packages; returns whether the expected text was found.
fn copy_wanted_files(
    image: &Image,
    packages: &Path,
    is_wanted: fn(&str) -> bool,
    layer: &mut Layer,
) -> io::Result<bool> {
    let mut proven = false;
    let mut tar = tar::Archive::new(fs::File::open(packages)?);
    for entry in tar.entries()? {
        let mut entry = entry?;
        let path = entry.path()?.to_string_lossy().trim_start_matches("./").to_owned();
        let mut header = entry.header().clone();
        header.set_mtime(0);
        match header.entry_type() {
            EntryType::Symlink if is_wanted(&path) => {
                let target = entry.link_name()?.unwrap_or_default().into_owned();
                layer.append_link(&mut header, path, target)?;
            }
            EntryType::Regular if is_wanted(&path) => {
                let mut content = Vec::new();
                entry.read_to_end(&mut content)?;
                let proof = image.proof.as_bytes();
                proven = proven || content.windows(proof.len()).any(|window| window == proof);
                layer.append_data(&mut header, path, content.as_slice())?;
            }
            _ => {}
        }
    }
    Ok(proven)
}

/// What nginx links to, and the libraries of these. Its packages depend on twice as many.
const LIBRARIES: [&str; 9] = [
    "ld-linux",
    "libc.so",
    "libcrypt",
    "libdl.",
    "libpcre",
    "libpthread.",
    "libssl",
    "libz.",
    "libzstd",
];

/// Programs, their libraries, and nginx's table of file types.
pub(super) fn is_wanted(path: &str) -> bool {
    let parts: Vec<_> = path.split('/').collect();
    match parts.as_slice() {
        ["bin" | "sbin" | "lib" | "lib64"]
        | ["usr", "bin", "busybox" | "caddy" | "ntfy" | "pebble"]
        | ["usr", "sbin", "nginx"]
        | ["usr", "lib64", _]
        | ["etc", "nginx", "mime.types"] => true,
        ["usr", "lib", library] | ["usr", "lib", _, library] => {
            library.contains(".so") && LIBRARIES.iter().any(|name| library.starts_with(name))
        }
        _ => false,
    }
}

fn add_directory(layer: &mut Layer, path: &str, mode: u32) -> Result<()> {
    let mut header = root_header(EntryType::Directory, mode, 0);
    layer.append_data(&mut header, format!("{path}/"), io::empty()).with_context(|| add_error(path))
}

pub(super) fn add_file(layer: &mut Layer, path: &str, content: &str) -> Result<()> {
    add_regular(layer, path, 0o644, content)
}

pub(super) fn add_program(layer: &mut Layer, path: &str, content: &str) -> Result<()> {
    add_regular(layer, path, 0o755, content)
}

fn add_regular(layer: &mut Layer, path: &str, mode: u32, content: &str) -> Result<()> {
    let mut header = root_header(EntryType::Regular, mode, content.len());
    layer.append_data(&mut header, path, content.as_bytes()).with_context(|| add_error(path))
}

pub(super) fn add_link(layer: &mut Layer, path: &str, target: &str) -> Result<()> {
    let mut header = root_header(EntryType::Symlink, 0o777, 0);
    layer.append_link(&mut header, path, target).with_context(|| add_error(path))
}

fn add_error(path: &str) -> String {
    format!("cannot add {path}")
}

/// The header of an entry that belongs to root, with a fixed time.
pub(super) fn root_header(kind: EntryType, mode: u32, size: usize) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size as u64);
    header.set_mtime(0);
    header.set_uid(0);
    header.set_gid(0);
    header
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_and_libraries_are_taken_and_nothing_else() {
        for path in [
            "bin",
            "lib64",
            "usr/bin/busybox",
            "usr/sbin/nginx",
            "usr/lib64/ld-linux-x86-64.so.2",
            "usr/lib/x86_64-linux-gnu/libc.so.6",
            "usr/lib/ld-linux-aarch64.so.1",
        ] {
            assert!(is_wanted(path), "{path}");
        }
        for path in [
            "",
            "etc/apt/sources.list",
            "dev/null",
            "usr/bin/perl",
            "usr/lib/x86_64-linux-gnu/gconv/IBM1390.so",
            "usr/share/doc/nginx/copyright",
        ] {
            assert!(!is_wanted(path), "{path}");
        }
    }
}
