//! The words for what a command has selected, or could not select.

use std::path::Path;

use skep_cluster::{ClusterError, recovery::unfinished::Removal};
use skep_environment::selection::{Notice, SelectionError};

use super::Failure;
use crate::advice::name_option;

impl From<SelectionError> for Failure {
    fn from(error: SelectionError) -> Self {
        let usage = Failure::usage(error.to_string());
        match error {
            SelectionError::Cluster(error) => error.into(),
            SelectionError::NoHome => Failure::usage(format!("{error}: choose the store with --home")),
            SelectionError::Directory(_) => usage.with_fix("choose another directory with --home or SKEP_HOME"),
            // It was created with sudo in this user's home directory.
            SelectionError::OtherOwner { root, owner: 0, user } => {
                usage.with_fix(format!("take ownership with `sudo chown -R {user} {}`", quote_path(&root)))
            }
            SelectionError::OtherOwner { .. } => {
                usage.with_fix("run skep as that user, because files of another user would lock them out")
            }
            SelectionError::NoCluster { machine } => {
                let missing = machine.map(|machine| ClusterError::NoSuchMachine { machine });
                let theirs = missing.and_then(|missing| Failure::from(missing).theirs);
                Failure { theirs, ..Failure::failed(usage.message).with_fix("create one with `skep up`") }
            }
            SelectionError::SeveralClusters(_) => usage.with_fix("use --name, or set a default with `skep use`"),
            SelectionError::UnreadableFile(_) => usage.with_fix("correct the file, or use --name"),
            SelectionError::VariableConflict { name, here } => {
                usage.with_fix(format!("select one with --name {name} or --name {here}"))
            }
            SelectionError::EngineConflict { engine, here } => {
                usage.with_fix(format!("select one with --engine {engine} or --name {here}"))
            }
            SelectionError::DefaultConflict { chosen, path, name } => Failure::preflight(format!(
                "`skep use` selects cluster {chosen}, but {} describes cluster {name}: nothing was changed",
                path.display()
            ))
            .with_fix(format!("select one with --name {chosen} or --name {name}")),
            SelectionError::NeedsMachines => Failure::usage(format!("{error} and cannot be used with --engine"))
                .with_fix("name the cluster with --name"),
            SelectionError::InOtherCluster { .. } => Failure::failed(usage.message),
            SelectionError::NoFile => usage.with_fix("create it with `skep file init`, or use --file"),
            SelectionError::OtherClusterExists { of, name, is_by_variable: true, .. } => {
                usage.with_fix(format!("SKEP_CLUSTER selects {name}: select the file's with --name {of}"))
            }
            SelectionError::OtherClusterExists { path, name, .. } => usage.with_fix(format!(
                "run the command in another directory, or use --file {} to apply the file to {name}",
                path.display()
            )),
        }
    }
}

/// The warning for a notice.
pub fn describe_notice(notice: &Notice) -> String {
    match notice {
        Notice::ClusterByVariable(name) => {
            format!("cluster {name} is selected by SKEP_CLUSTER; --name overrides it")
        }
        Notice::EngineByVariable(engine) => {
            format!("engine {engine} is selected by SKEP_ENGINE; --engine overrides it")
        }
        Notice::OtherOrigin { name, origin, file: None } => {
            format!("cluster {name} belongs to {}", origin.display())
        }
        Notice::OtherOrigin { name, origin, file: Some(file) } => format!(
            "cluster {name} belongs to {}; for a cluster of its own, change `name` in {}",
            origin.display(),
            file.display()
        ),
        Notice::Removal(name, Removal::UnderWay(holder)) => {
            format!("cluster {name} is being removed ({holder})")
        }
        Notice::Removal(name, Removal::Interrupted) => {
            let option = name_option(name);
            format!(
                "the removal of cluster {name} was interrupted: resume it with `skep down{option}`, or restore the \
                 cluster with `skep up{option}`"
            )
        }
    }
}

/// A path, quoted for a shell.
fn quote_path(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain = |c: char| c.is_alphanumeric() || "/._-+".contains(c);
    if text.chars().all(is_plain) { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::persona::Persona;

    #[test]
    fn a_store_that_sudo_has_made_is_given_back() {
        let said = |root: &str, owner| {
            Failure::from(SelectionError::OtherOwner { root: root.into(), owner, user: 1000 })
                .render(Persona::Skep, false)
        };
        let store = "/home/me/.local/share/skep";
        assert!(said(store, 0).contains(&format!("`sudo chown -R 1000 {store}`")));
        assert!(said("/home/me/my store", 0).contains("-R 1000 '/home/me/my store'`"));
        assert!(said(store, 1001).contains("run skep as that user"));
    }
}
