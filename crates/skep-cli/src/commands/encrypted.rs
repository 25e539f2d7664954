//! `skep secret edit`, `encrypt`, `decrypt` and `recipients`, which work on the user's files and need no cluster.

mod editor;
mod project;

use std::{
    fs,
    io::{self, IsTerminal as _, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::Path,
};

use secrecy::ExposeSecret as _;
use skep_cluster::file::{
    resolve_path,
    secrets::{MAX_PLAINTEXT, Recipients},
};
use skep_service::stack::DecryptionError;

use self::project::{Project, show_path};
use super::{keys::unlock_keys, print_lines, print_text};
use crate::{
    args::objects::{ChangeRecipients, EncryptedFile, SecretFile},
    context::Context,
    failure::Failure,
    input,
};

pub(super) async fn run(context: &Context, command: SecretFile) -> Result<(), Failure> {
    match command {
        SecretFile::Edit { target, temp_dir } => {
            edit_file(context, &target, temp_dir.as_deref()).await
        }
        SecretFile::Encrypt(target) => encrypt_input(context, &target).await,
        SecretFile::Decrypt { path } => print_content(&decrypt_file(context, &path).await?),
        SecretFile::Recipients(args) => change_recipients(context, &args).await,
    }
}

async fn edit_file(
    context: &Context,
    target: &EncryptedFile,
    temp_dir: Option<&Path>,
) -> Result<(), Failure> {
    let path = &target.path;
    let lists = Project::open(context, &target.which)?.choose_recipients(path)?;
    let old = if path.exists() { decrypt_file(context, path).await? } else { Vec::new() };
    let new = editor::edit_content(context, path, &old, temp_dir).await?;
    if new == old {
        context.say(&format!("{} is unchanged.", path.display()));
        return Ok(());
    }
    save_content(context, path, &lists, &new)
}

async fn encrypt_input(context: &Context, target: &EncryptedFile) -> Result<(), Failure> {
    let lists = Project::open(context, &target.which)?.choose_recipients(&target.path)?;
    let content = match io::stdin().is_terminal() {
        true => input::read_hidden("Secret: ", &context.cancel).await?.expose_secret().into(),
        false => input::read(input::STDIN.as_ref(), MAX_PLAINTEXT, &context.cancel).await?,
    };
    save_content(context, &target.path, &lists, &content)
}

fn save_content(
    context: &Context,
    path: &Path,
    lists: &[Recipients],
    content: &[u8],
) -> Result<(), Failure> {
    // A command that fails at the start of a pipe must not erase the secret.
    if content.is_empty() {
        return Err(Failure::usage(format!(
            "the content is empty; {} was not written",
            path.display()
        )));
    }
    replace_file(path, &Recipients::encrypt(lists, content)?)?;
    report_encryption(context, path, lists);
    Ok(())
}

fn report_encryption(context: &Context, path: &Path, lists: &[Recipients]) {
    let names = Vec::from_iter(lists.iter().map(|list| show_path(list.path())));
    context.say(&format!("Encrypted {} for the keys in {}.", show_path(path), names.join(" and ")));
}

async fn decrypt_file(context: &Context, path: &Path) -> Result<Vec<u8>, Failure> {
    let keyring = unlock_keys(context, || [path.to_owned()]).await?;
    keyring.decrypt_file(path).map_err(|error| {
        let failure = Failure::usage(format!("cannot read {}: {error}", show_path(path)));
        Failure { fix: DecryptionError::find_fix(&error), ..failure }
    })
}

fn print_content(content: &[u8]) -> Result<(), Failure> {
    if io::stdout().is_terminal() {
        return print_text(&String::from_utf8_lossy(content));
    }
    super::write_stdout(content)
}

async fn change_recipients(context: &Context, args: &ChangeRecipients) -> Result<(), Failure> {
    let mut project = Project::open(context, &args.which)?;
    if args.add.is_empty() && args.remove.is_empty() && args.paths.is_empty() && !args.reencrypt {
        let entries = project.recipients.list().into_iter();
        return print_lines(
            entries.map(|(key, name)| format!("{key} {name}").trim_end().to_owned()),
        );
    }
    args.remove.iter().try_for_each(|source| project.recipients.remove(source))?;
    args.add.iter().try_for_each(|source| project.recipients.add(source))?;
    let list = &project.recipients;
    if list.list().is_empty() {
        let text = format!("{} would have no key; nothing was changed", show_path(list.path()));
        return Err(Failure::usage(text).with_fix("add a public key with --add"));
    }
    let mut paths = project.file.list_encrypted_files(context.selection.user().variables)?;
    for missing in paths.iter().filter(|path| !path.exists()) {
        context.say(&format!("Skipped {}, which does not exist.", show_path(missing)));
    }
    paths.retain(|path| path.exists());
    paths.extend(args.paths.iter().map(|path| resolve_path(path)));
    // Nothing is written until every file is decrypted. The list comes last, so that an interrupted command can be repeated.
    let mut encrypted = Vec::new();
    for path in &paths {
        let lists = project.choose_recipients(path)?;
        let ciphertext = Recipients::encrypt(&lists, &decrypt_file(context, path).await?)?;
        encrypted.push((path, lists, ciphertext));
    }
    for (written, (path, lists, ciphertext)) in encrypted.iter().enumerate() {
        replace_file(path, ciphertext).map_err(|failure| Failure::partly(failure, written))?;
        report_encryption(context, path, lists);
    }
    replace_file(list.path(), list.to_text().as_bytes())
        .map_err(|failure| Failure::partly(failure, paths.len()))?;
    context.say(&format!("Saved {}. Commit it with the encrypted files.", show_path(list.path())));
    let keyring = unlock_keys(context, Vec::new).await?;
    if paths.iter().any(|path| keyring.decrypt_file(path).is_err()) {
        context.events.warn("", "the key that you have used is not a recipient anymore");
    }
    if !args.remove.is_empty() && !paths.is_empty() {
        let text = "a removed key still decrypts the earlier versions of these files; change the secrets in them";
        context.events.warn("", text);
    }
    Ok(())
}

/// Replaces a file atomically, so that a full disk cannot destroy the only copy of a secret.
fn replace_file(path: &Path, content: &[u8]) -> Result<(), Failure> {
    let replace = || -> io::Result<()> {
        let path = resolve_path(path);
        let directory = path.parent().unwrap_or(&path);
        fs::create_dir_all(directory)?;
        let permissions =
            path.metadata().map_or(fs::Permissions::from_mode(0o666), |old| old.permissions());
        let mut file = tempfile::Builder::new().permissions(permissions).tempfile_in(directory)?;
        file.write_all(content)?;
        file.as_file().sync_all()?;
        file.persist(&path)?;
        Ok(())
    };
    replace().map_err(|error| Failure::failed(format!("cannot write {}: {error}", show_path(path))))
}
