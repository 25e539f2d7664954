//! An image with a program of this host, the libraries that it is linked with, and nothing else.

use std::{
    fs::File,
    io::{self, BufWriter, Read as _, Seek as _, Write as _},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use serde_json::json;
use sha2::{Digest as _, Sha256};
use skep_access::{ClusterError, Home, error::image::ImageError};
use skep_context::Context;
use skep_process::{Program, platform};
use tar::{Builder, EntryType, Header};

use super::{
    archive::{Archive, ArchiveError, ArchiveProblem},
    names::in_go,
    source::ImageSource,
};

/// The directory of the libraries in the image.
const LIBRARIES: &str = "lib";

/// Creates an image called `name`, with a program of this host and a directory for temporary files. Sends nothing.
///
/// # Errors
/// [`ClusterError::Image`] if this host is not Linux, the program cannot be read, or there is no space for a copy.
pub async fn of_program(
    home: &Home,
    program: &Path,
    name: &str,
    context: Context<'_>,
) -> Result<ImageSource, ClusterError> {
    if !platform::IS_LINUX {
        let image = name.to_owned();
        let os = platform::NAME.to_owned();
        return Err(ImageError::System { image, os }.into());
    }
    let mut files = vec![("program".to_owned(), program.to_owned())];
    // `ldd` does the same, but BusyBox does not have it.
    if let Some(loader) = find_loader(program) {
        let listed = Program::new(loader).arg("--list").arg(program).run(context.cancel).await?;
        files.extend(parse_libraries(&listed.text()));
    }
    let directory = home.layout().root().to_owned();
    let called = name.to_owned();
    let path = program.to_owned();
    let shown = PathBuf::from(name);
    let made = tokio::task::spawn_blocking(move || {
        let file = write_archive(&called, &files, &directory);
        let file =
            file.map_err(|error| ArchiveError { path, what: ArchiveProblem::Unreadable(error) })?;
        Archive::read(&shown, file)
    });
    let archive = made.await.map_err(ImageError::from)?.map_err(ImageError::from)?;
    Ok(ImageSource::File(archive))
}

/// Returns the dynamic loader of a 64-bit program (`PT_INTERP` in elf(5)); `None` for a static one and other files.
fn find_loader(program: &Path) -> Option<PathBuf> {
    const PT_INTERP: u64 = 3;
    const PATH_MAX: u64 = 4096;
    let file = skep_read::open(program).ok()?;
    let read_bytes = |offset: u64, length: u64| {
        let mut bytes = vec![0; length.min(PATH_MAX) as usize];
        file.read_exact_at(&mut bytes, offset).ok().map(|()| bytes)
    };
    let read_number = |offset, length| {
        let bytes = read_bytes(offset, length)?.into_iter();
        Some(bytes.rev().fold(0, |number, byte| number << 8 | u64::from(byte)))
    };
    // 64 bits, little-endian.
    if read_bytes(0, 6)? != b"\x7fELF\x02\x01" {
        return None;
    }
    let table = read_number(0x20, 8)?;
    let size = read_number(0x36, 2)?;
    let count = read_number(0x38, 2)?;
    let mut headers = (0..count).map(|index| table.saturating_add(index * size));
    let header = headers.find(|header| read_number(*header, 4) == Some(PT_INTERP))?;
    let path = read_bytes(read_number(header + 0x08, 8)?, read_number(header + 0x20, 8)?)?;
    Some(String::from_utf8(path).ok()?.trim_end_matches('\0').into())
}

/// Returns the files that the loader lists, with their paths in the image: `libc.so.6 => /lib/…/libc.so.6 (0x…)`, and the
/// loader, which programs find by its path.
fn parse_libraries(said: &str) -> Vec<(String, PathBuf)> {
    let file = |line: &str| {
        let line = line.trim().rsplit_once(" (").map_or(line.trim(), |(line, _)| line);
        match line.split_once(" => ") {
            Some((name, path)) => Some((format!("{LIBRARIES}/{name}"), path.into())),
            None => line.strip_prefix('/').map(|inside| (inside.to_owned(), line.into())),
        }
    };
    said.lines().filter_map(file).collect()
}

/// Writes the archive of the image as `docker save` does, to a file without a name. The same files give the same image.
fn write_archive(name: &str, files: &[(String, PathBuf)], directory: &Path) -> io::Result<File> {
    let mut layer = Builder::new(BufWriter::new(tempfile::tempfile_in(directory)?));
    layer.append_data(&mut tar_header(EntryType::Directory, 0o1777, 0), "tmp/", io::empty())?;
    for (inside, path) in files {
        let file = skep_read::open(path)?;
        let size = file.metadata()?.len();
        layer.append_data(&mut tar_header(EntryType::Regular, 0o755, size), inside, file)?;
    }
    let mut layer = layer.into_inner()?.into_inner()?;
    let (digest, size) = hash_file(&mut layer)?;

    let configuration = json!({
        "architecture": in_go(std::env::consts::ARCH),
        "os": "linux",
        "config": {
            "Entrypoint": ["/program"],
            "Env": [format!("LD_LIBRARY_PATH=/{LIBRARIES}"), "HOME=/tmp"],
        },
        "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{digest}")]},
    });
    let manifest = json!([{"Config": "config.json", "RepoTags": [name], "Layers": ["layer.tar"]}]);
    let mut archive = Builder::new(BufWriter::new(tempfile::tempfile_in(directory)?));
    archive.append_data(&mut tar_header(EntryType::Regular, 0o644, size), "layer.tar", layer)?;
    for (name, content) in [("config.json", configuration), ("manifest.json", manifest)] {
        let content = content.to_string();
        let mut header = tar_header(EntryType::Regular, 0o644, content.len() as u64);
        archive.append_data(&mut header, name, content.as_bytes())?;
    }
    let mut archive = archive.into_inner()?;
    archive.flush()?;
    let mut file = archive.into_inner()?;
    file.rewind()?;
    Ok(file)
}

fn tar_header(kind: EntryType, mode: u32, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size);
    header
}

/// Returns the SHA-256 of a file in hexadecimal digits, and its size. Leaves the file at its start.
fn hash_file(file: &mut File) -> io::Result<(String, u64)> {
    file.rewind()?;
    let mut digest = Sha256::new();
    let mut size = 0;
    let mut piece = vec![0; 1 << 20];
    loop {
        let read = file.read(&mut piece)?;
        if read == 0 {
            break;
        }
        digest.update(&piece[..read]);
        size += read as u64;
    }
    file.rewind()?;
    Ok((digest.finalize().iter().map(|byte| format!("{byte:02x}")).collect(), size))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_program_needs_is_read_from_ldd() {
        let said = "\tlinux-vdso.so.1 (0x00007ffd)\n\
                    \tlibc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x00007f8a)\n\
                    \t/lib64/ld-linux-x86-64.so.2 (0x00007f8b)\n";
        let expected = [
            ("lib/libc.so.6", "/lib/x86_64-linux-gnu/libc.so.6"),
            ("lib64/ld-linux-x86-64.so.2", "/lib64/ld-linux-x86-64.so.2"),
        ];
        let expected = expected.map(|(inside, path)| (inside.to_owned(), PathBuf::from(path)));
        assert_eq!(parse_libraries(said), expected);
        assert_eq!(parse_libraries("\tstatically linked\n"), []);
    }

    #[tokio::test]
    async fn the_loader_lists_what_ldd_lists() {
        let program = Path::new("/bin/sh");
        let cancel = tokio_util::sync::CancellationToken::new();
        let list = async |lister: Program| {
            parse_libraries(&lister.arg(program).run(&cancel).await.unwrap().text())
        };
        let listed = list(Program::new(find_loader(program).unwrap()).arg("--list")).await;
        assert_eq!(listed, list(Program::new("ldd")).await);
        assert_eq!(find_loader(Path::new("/etc/passwd")), None);
    }

    #[test]
    fn the_same_program_is_the_same_image() {
        let directory = tempfile::tempdir().unwrap();
        let program = directory.path().join("it");
        std::fs::write(&program, "a program").unwrap();
        let image = || {
            let files = [("program".to_owned(), program.clone())];
            let file = write_archive("it:1", &files, directory.path()).unwrap();
            Archive::read(Path::new("it"), file).unwrap().images()[0].clone()
        };
        let first = image();
        assert_eq!(first.names, ["it:1"]);
        assert_eq!(image(), first);
        std::fs::write(&program, "another").unwrap();
        assert_ne!(image().id, first.id);
    }
}
