//! Directories of this host without their ignored files: as lists, and as tar archives.

use std::{
    fs,
    io::{self, BufWriter, Write},
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use futures_util::{StreamExt as _, stream};
use globset::{GlobBuilder, GlobSet, GlobSetBuilder};
use skep_access::ClusterError;
use skep_data::volumes::BUFFER;
use skep_engine::image::Pieces;
use skep_read::limit;
use skep_service::stack::Build;
use tokio_util::io::{ReaderStream, SyncIoBridge};
use walkdir::{DirEntry, WalkDir};

/// Limits the globs for one pattern, which double with each `**` within a name.
const MAX_GLOBS: usize = 256;

/// Patterns in the syntax of `.dockerignore`: each also matches all below a directory, and the last match counts.
#[derive(Debug, Clone, Default)]
pub(crate) struct Patterns {
    globs: GlobSet,
    /// The text of each pattern that begins with `!`.
    exceptions: Vec<Option<String>>,
}

impl Patterns {
    pub(crate) fn parse(lines: impl IntoIterator<Item: AsRef<str>>) -> Result<Self, ClusterError> {
        let invalid =
            |error: globset::Error| ClusterError::request(format!("invalid pattern: {error}"));
        let mut globs = GlobSetBuilder::new();
        let mut exceptions = Vec::new();
        for line in lines.into_iter().filter(|line| !line.as_ref().starts_with('#')) {
            let line = line.as_ref().trim();
            let exception = line.strip_prefix('!').map(str::trim);
            let parts =
                exception.unwrap_or(line).split('/').filter(|part| !matches!(*part, "" | "."));
            // For docker, braces are ordinary characters.
            let text = parts.collect::<Vec<_>>().join("/").replace('{', "[{]").replace('}', "[}]");
            if text.is_empty() {
                continue;
            }
            for glob in expand_double_stars(&text)? {
                let glob = GlobBuilder::new(&glob).literal_separator(true).build();
                globs.add(glob.map_err(invalid)?);
                exceptions.push(exception.map(|_| text.clone()));
            }
        }
        Ok(Self { globs: globs.build().map_err(invalid)?, exceptions })
    }

    /// Reads the ignore file of a build: that of its Dockerfile, else that of its context.
    pub(crate) fn of_build(build: &Build) -> Result<Self, ClusterError> {
        let Some((_, bytes)) = read_ignore_file(build)? else { return Ok(Self::default()) };
        Self::parse(String::from_utf8_lossy(&skep_read::plain(bytes)).lines())
    }

    pub(crate) fn matches(&self, relative: &Path) -> bool {
        let paths = relative.ancestors().filter(|path| !path.as_os_str().is_empty());
        paths
            .flat_map(|path| self.globs.matches(path))
            .max()
            .is_some_and(|last| self.exceptions[last].is_none())
    }

    /// Whether a path matches, with everything below it.
    pub(crate) fn matches_all_below(&self, relative: &Path) -> bool {
        let directory = format!("{}/", relative.display());
        let mut beginnings = self
            .exceptions
            .iter()
            .flatten()
            .filter_map(|text| text.split(['*', '?', '[', '\\']).next());
        self.matches(relative)
            && !beginnings.any(|text| text.starts_with(&directory) || directory.starts_with(text))
    }
}

/// Returns the globs that match what a pattern does for docker, whose `**` spans directories also within a name. Source:
/// moby/patternmatcher.
fn expand_double_stars(pattern: &str) -> Result<Vec<String>, ClusterError> {
    let is_suffix = |rest: &&str| !rest.starts_with('/') && !rest.contains(['*', '?', '[', '\\']);
    if let Some(suffix) = pattern.strip_prefix("**").filter(is_suffix) {
        return Ok(vec![format!("**/*{suffix}")]);
    }
    let mut parts = pattern.split("**");
    let mut globs = vec![parts.next().unwrap_or_default().to_owned()];
    for part in parts {
        let rest = part.strip_prefix('/').unwrap_or(part);
        let expand = |glob: &String| match glob.is_empty() || glob.ends_with('/') {
            // All below a matching directory matches as well.
            _ if part.is_empty() => vec![format!("{glob}*")],
            true => vec![format!("{glob}**/{rest}")],
            false => vec![format!("{glob}{rest}"), format!("{glob}*/**/{rest}")],
        };
        globs = globs.iter().flat_map(expand).collect();
        if globs.len() > MAX_GLOBS {
            return Err(ClusterError::request(format!("pattern `{pattern}` has too many `**`")));
        }
    }
    Ok(globs)
}

fn read_ignore_file(build: &Build) -> Result<Option<(PathBuf, Vec<u8>)>, ClusterError> {
    let Some(path) = list_ignore_files(build).into_iter().find(|path| path.is_file()) else {
        return Ok(None);
    };
    let bytes = skep_read::bytes(&path, limit::COMPOSE_FILE);
    Ok(Some((path.clone(), bytes.map_err(ClusterError::of_file("read", &path))?)))
}

/// Checks that the docker CLI can read the ignore file of a build. Otherwise it would send the listed files, which are
/// often secret, without a word.
///
/// # Errors
/// [`ClusterError::Guarded`] for a file in UTF-16, or with only carriage returns; [`ClusterError::Local`].
pub(crate) fn check_ignore_file(build: &Build) -> Result<(), ClusterError> {
    let Some((path, bytes)) = read_ignore_file(build)? else { return Ok(()) };
    let list_lines = |bytes: &[u8]| {
        let text = String::from_utf8_lossy(bytes);
        let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
        Vec::from_iter(lines.filter(|line| !line.is_empty()).map(str::to_owned))
    };
    let meant = list_lines(&skep_read::plain(bytes.clone()));
    if meant.is_empty() || meant == list_lines(&bytes) {
        return Ok(());
    }
    let text = format!("docker cannot read {}, and would not exclude its files", path.display());
    Err(ClusterError::refusal(text, "save it as UTF-8, with LF or CRLF line endings"))
}

pub(crate) fn list_ignore_files(build: &Build) -> Vec<PathBuf> {
    let names = [format!("{}.dockerignore", build.dockerfile.display()), ".dockerignore".into()];
    names.iter().filter_map(|name| Some(build.directory()?.join(name))).collect()
}

/// Lists `root` and what is below it in a fixed order, each with its relative path. Does not follow links below it.
pub(crate) fn walk_tree<'a>(
    root: &'a Path,
    ignored: &'a Patterns,
) -> impl Iterator<Item = io::Result<(PathBuf, DirEntry)>> + 'a {
    let relative =
        move |entry: &DirEntry| entry.path().strip_prefix(root).unwrap_or(entry.path()).to_owned();
    let entries = WalkDir::new(root).sort_by_file_name().into_iter();
    let entries = entries.filter_entry(move |entry| !ignored.matches_all_below(&relative(entry)));
    let entries = entries.map(move |entry| Ok(entry.map(|entry| (relative(&entry), entry))?));
    entries.filter(|entry| !matches!(entry, Ok((path, _)) if ignored.matches(path)))
}

/// Joins paths without the final slash that an empty `relative` would add.
pub(crate) fn join_path(base: &Path, relative: &Path) -> PathBuf {
    base.components().chain(relative.components()).collect()
}

/// Returns an absolute path without links. Its end need not exist.
pub fn resolve_links(path: &Path) -> PathBuf {
    let resolve =
        |known: &Path| Some(join_path(&known.canonicalize().ok()?, path.strip_prefix(known).ok()?));
    path.ancestors().find_map(resolve).unwrap_or_else(|| path.to_owned())
}

pub(crate) type Archive = tar::Builder<Box<dyn Write>>;

/// The owner of files in a container; root by default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Owner {
    pub(crate) uid: u64,
    pub(crate) gid: u64,
}

/// Adds a file, a link, or a directory without its content. As with `docker cp`, it belongs to root.
pub(crate) fn append_entry(archive: &mut Archive, path: &Path, name: &Path) -> io::Result<()> {
    append_owned_entry(archive, path, name, Owner::default())
}

/// As [`append_entry`], with another owner.
pub(crate) fn append_owned_entry(
    archive: &mut Archive,
    path: &Path,
    name: &Path,
    owner: Owner,
) -> io::Result<()> {
    let found = fs::symlink_metadata(path)?;
    let mut header = tar::Header::new_gnu();
    header.set_metadata_in_mode(&found, tar::HeaderMode::Deterministic);
    header.set_mode(found.permissions().mode() & 0o7777);
    header.set_uid(owner.uid);
    header.set_gid(owner.gid);
    header.set_mtime(found.mtime().try_into().unwrap_or_default());
    let name = name.strip_prefix("/").unwrap_or(name);
    match found.file_type() {
        _ if name.as_os_str().is_empty() => Ok(()),
        kind if kind.is_symlink() => archive.append_link(&mut header, name, fs::read_link(path)?),
        kind if kind.is_dir() => archive.append_data(&mut header, name, io::empty()),
        kind if kind.is_file() => {
            // It may be written meanwhile, and must have the size in its header.
            let content =
                io::Read::take(io::Read::chain(skep_read::open(path)?, io::repeat(0)), found.len());
            archive.append_data(&mut header, name, content)
        }
        _ => Ok(()),
    }
}

/// Returns the archive that `fill` writes on another thread. An error of `fill` is the last piece.
pub(crate) fn stream_archive(
    fill: impl FnOnce(&mut Archive) -> io::Result<()> + Send + 'static,
) -> Pieces {
    let (writer, reader) = tokio::io::duplex(BUFFER);
    let packed = tokio::task::spawn_blocking(move || {
        let mut archive =
            Archive::new(Box::new(BufWriter::with_capacity(BUFFER, SyncIoBridge::new(writer))));
        if let Err(error) = fill(&mut archive) {
            // Without its end, so that no reader takes it for complete.
            archive.get_mut().write_all(&[1; 1024])?;
            return Err(error);
        }
        archive.into_inner()?.flush()
    });
    let error = stream::once(packed).filter_map(|ended| async {
        ended.unwrap_or_else(|panic| Err(panic.into())).err().map(Err)
    });
    Box::pin(ReaderStream::with_capacity(reader, BUFFER).chain(error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_select_the_files_that_docker_sends() {
        let root = tempfile::tempdir().unwrap();
        for file in [
            "a b.md",
            "README.md",
            "lib/x.md",
            "lib/x.pyc",
            "modules/big/1",
            "modules/keep/2",
            "{a}",
        ] {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }
        std::os::unix::fs::symlink(".", root.path().join("loop")).unwrap();
        let lines =
            ["# lib", "*.md", "!README.md", "**.pyc", " ./modules/ ", "!modules/keep", "{a}", ""];
        let patterns = Patterns::parse(lines).unwrap();
        let found: Vec<_> = walk_tree(root.path(), &patterns).map(|one| one.unwrap().0).collect();
        assert_eq!(
            found,
            ["", "README.md", "lib", "lib/x.md", "loop", "modules/keep", "modules/keep/2"]
                .map(Path::new)
        );
        assert!(patterns.matches_all_below("modules/big".as_ref()));
        assert!(Patterns::parse(["[a"]).is_err());
    }

    #[test]
    fn a_double_star_spans_directories_wherever_it_is() {
        let cases: [(&str, &[&str], &[&str]); 8] = [
            ("a**/*.txt", &["a.txt", "a/b.txt", "ab/c/d.txt", "a/b/c.txt"], &["b/a.txt", "a/b"]),
            ("a**b", &["ab", "a/b", "ax/y/b"], &["axb", "a/xb"]),
            ("a**", &["a", "ab/c"], &["b/a"]),
            ("a/**", &["a/b", "a/b/c"], &["a", "ab"]),
            ("a/**/b", &["a/b", "a/x/y/b"], &["a/xb"]),
            ("**/b", &["b", "a/b"], &["ab"]),
            ("**.txt", &["a.txt", "a/b.txt"], &["txt"]),
            ("**", &["a", "a/b"], &[]),
        ];
        for (pattern, matched, others) in cases {
            let patterns = Patterns::parse([pattern]).unwrap();
            for path in matched.iter().chain(others) {
                assert_eq!(
                    patterns.matches(path.as_ref()),
                    matched.contains(path),
                    "{pattern} {path}"
                );
            }
        }
        assert!(Patterns::parse(["a**".repeat(40)]).is_err());
    }

    #[test]
    fn an_ignore_file_that_docker_would_misread_is_refused() {
        let root = tempfile::tempdir().unwrap();
        let mut build = Build::default();
        build.context = root.path().display().to_string();
        build.dockerfile = "Dockerfile".into();
        let check = |bytes: &[u8]| {
            fs::write(root.path().join(".dockerignore"), bytes).unwrap();
            check_ignore_file(&build).map_err(|error| error.to_string())
        };
        for readable in [&b"a\nb"[..], b"\xef\xbb\xbfa\r\nb\r\n", b"a\xe9\n", b"\xff\xfe"] {
            assert_eq!(check(readable), Ok(()));
        }
        for misread in [&b"\xff\xfea\0\n\0"[..], b"\xfe\xff\0a", b"a\rb\r"] {
            assert!(check(misread).unwrap_err().contains(".dockerignore"));
        }
    }
}
