//! Runs the user's editor on a file that is only in memory.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

use skep_cluster::file::secrets::{KEY_VARIABLE, MAX_PLAINTEXT};
use skep_process::platform::find_memory_directory;

use crate::{
    context::{Context, variable},
    failure::{Exit, Failure},
};

/// Returns the content after the user has edited it. `path` is the encrypted file.
pub(super) async fn edit_content(
    context: &Context,
    path: &Path,
    content: &[u8],
    temp_dir: Option<&Path>,
) -> Result<Vec<u8>, Failure> {
    let parent = temp_dir.or(find_memory_directory()).ok_or_else(|| {
        Failure::preflight("this host has no directory in memory for the editor's file").with_fix(
            "name a RAM disk or an encrypted directory with --temp-dir, or use `skep secret encrypt`",
        )
    })?;
    // The directory also takes the editor's swap and backup files, and is removed with them.
    let private = fs::Permissions::from_mode(0o700);
    let directory =
        tempfile::Builder::new().prefix("skep-").permissions(private).tempdir_in(parent)?;
    let file = directory.path().join(path.file_stem().unwrap_or_default());
    fs::write(&file, content)?;

    let editor = variable("VISUAL").or_else(|| variable("EDITOR")).unwrap_or_else(|| "vi".into());
    #[expect(
        clippy::disallowed_methods,
        reason = "an interactive program has the terminal, and no deadline"
    )]
    let mut shell = tokio::process::Command::new("/bin/sh");
    // As in git, the variable can have arguments: `code --wait`.
    shell.args(["-c", &format!("exec {editor} \"$@\""), "sh"]).arg(&file);
    shell.env_remove(KEY_VARIABLE).kill_on_drop(true);
    let unchanged = format!("{} was not changed", path.display());
    let Some(status) = context.cancel.run_until_cancelled(shell.status()).await.transpose()? else {
        return Err(Failure::new(Exit::Interrupted, format!("interrupted; {unchanged}")));
    };
    if !status.success() {
        return Err(Failure::failed(format!(
            "the editor `{editor}` ended with {status}; {unchanged}"
        ))
        .with_fix("to use another editor, set VISUAL or EDITOR"));
    }
    skep_read::bytes(&file, MAX_PLAINTEXT).map_err(|error| {
        Failure::failed(format!("cannot read the edited file: {error}; {unchanged}"))
    })
}
