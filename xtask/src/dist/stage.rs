//! The files of a release, arranged as below `/usr` or `~/.local`.

use std::{fs, path::Path, path::PathBuf, time::Duration};

use anyhow::{Context as _, Result, bail};
use skep_process::{Program, platform};

use crate::run::Work;

/// Directories of the prefix.
const MANUAL: &str = "share/man/man1";
const DOCUMENTS_IN: &str = "share/doc/skep";

/// The list of installed files.
const LIST: &str = "lib/skep/files";

/// Documents of the release.
const DOCUMENTS: [&str; 4] = ["README.md", "CHANGELOG.md", "LICENSE-MIT", "LICENSE-APACHE"];

/// Completions: skep's name for the shell, and the file that the shell loads.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "share/bash-completion/completions/skep"),
    ("zsh", "share/zsh/site-functions/_skep"),
    ("fish", "share/fish/vendor_completions.d/skep.fish"),
];

/// The staged files. `cargo-deb` and `cargo-generate-rpm` find them as `target/release/staged`,
/// whatever the target directory is.
fn directory(work: &Work) -> PathBuf {
    work.target().join("release/staged")
}

/// Arranges the files, and returns their directory.
pub(super) async fn stage_files(work: &Work, binary: &Path, installer: &str) -> Result<PathBuf> {
    let staged = directory(work);
    if staged.exists() {
        fs::remove_dir_all(&staged)
            .with_context(|| format!("cannot empty {}", staged.display()))?;
    }
    let program = staged.join("bin/skep");
    copy_file(binary, &program)?;
    // The debug build has symbols. On macOS, the program must stay as the linker has signed it.
    if platform::IS_LINUX {
        let strip = Program::new("strip").arg(&program);
        work.shown(strip, Duration::from_secs(60), |_| {}).await?;
    }
    for document in DOCUMENTS {
        copy_file(&work.root.join(document), &staged.join(DOCUMENTS_IN).join(document))?;
    }
    for (shell, file) in COMPLETIONS {
        let file = staged.join(file);
        create_parent(&file)?;
        save_output(work, Program::new(&program).args(["completions", shell]), &file).await?;
    }
    let manual = Program::new(&program).args(["man", "--dir"]).arg(staged.join(MANUAL));
    work.shown(manual, Duration::from_secs(60), |_| {}).await?;
    // Removes the installation later.
    let script = staged.join("lib/skep/install.sh");
    create_parent(&script)?;
    fs::write(&script, installer).context("cannot write install.sh")?;
    fs::write(staged.join(LIST), list_files(&staged)?).context("cannot write the list of files")?;
    Ok(staged)
}

/// All files, one a line as `./PATH`, for install.sh. It installs them in this order: the program
/// last, so that it never runs without the others.
fn list_files(staged: &Path) -> Result<String> {
    let (mut folders, mut files) = (vec![staged.to_owned()], vec![format!("./{LIST}")]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).context("cannot list the release's files")? {
            let path = entry.context("cannot list the release's files")?.path();
            if path.is_dir() {
                folders.push(path);
            } else {
                files.push(format!("./{}", path.strip_prefix(staged)?.display()));
            }
        }
    }
    files.sort_by_key(|file| (file.starts_with("./bin/"), file.clone()));
    Ok(files.join("\n") + "\n")
}

fn copy_file(from: &Path, to: &Path) -> Result<()> {
    create_parent(to)?;
    fs::copy(from, to).with_context(|| format!("cannot copy {}", from.display()))?;
    Ok(())
}

fn create_parent(file: &Path) -> Result<()> {
    let folder = file.parent().context("a file has a directory")?;
    fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))
}

/// Writes a program's output to a file.
async fn save_output(work: &Work, program: Program, file: &Path) -> Result<()> {
    let command = program.command_line();
    let (status, output) = work.ask(program).await?;
    if !status.success() || output.stdout.is_empty() {
        bail!("`{command}` printed nothing for {}: {status}", file.display());
    }
    fs::write(file, output.stdout).with_context(|| format!("cannot write {}", file.display()))
}
