//! The files of this host that must stay out of the images for existing hosts, and out of git.

use std::{collections::BTreeSet, path::PathBuf, sync::Arc};

use skep_deploy::deployment::Deployment;
use skep_service::stack::{SecretFiles, SecretKind, has_encrypted_name};

use super::ClusterFile;
use crate::{file::Node, secrets::Keyring, user::UserEnvironment};

impl ClusterFile {
    /// Tells each deployment the secret files of all.
    pub(super) fn share_secret_files(
        &self,
        deployments: &mut [Deployment],
        nodes: &[Node],
        user: UserEnvironment<'_>,
    ) {
        let keys = &self.document;
        let of_proxy = keys.proxy.iter().flat_map(|table| &table.certificates).map(|one| &one.key);
        let named = self.list_logins().chain(of_proxy).filter(|path| !has_encrypted_name(path));
        let mut paths: Vec<PathBuf> = named.map(|path| self.locate_file(path, user)).collect();
        paths.extend(nodes.iter().filter_map(|node| node.key.clone()));
        paths.extend(self.find_keyring(user).iter().flat_map(Keyring::list_files).cloned());
        let absolute = paths.iter().filter_map(|path| path.canonicalize().ok());
        let mut files = SecretFiles::from_iter(absolute.map(|path| (path, SecretKind::Secret)));
        files.extend(deployments.iter().flat_map(|one| one.workflow().secret_files.clone()));
        if keys.alerts.as_ref().is_some_and(|one| one.url.is_some() || one.heartbeat.is_some()) {
            files.extend(self.path.canonicalize().map(|path| (path, SecretKind::EnvFile)));
        }
        let files = Arc::new(files);
        let public = deployments.iter().flat_map(|one| one.workflow().public_files.clone());
        let public = BTreeSet::from_iter(public);
        for deployment in deployments {
            deployment.options.secret_files = files.clone();
            deployment.options.public_files.clone_from(&public);
        }
    }
}
