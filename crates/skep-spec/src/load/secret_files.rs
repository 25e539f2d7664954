//! The files of this host that must stay out of the images for existing hosts.

use std::{path::PathBuf, sync::Arc};

use skep_access::ClusterError;
use skep_deploy::deployment::Deployment;
use skep_model::Events;
use skep_service::stack::{SecretFiles, SecretKind, has_encrypted_name};

use super::ClusterFile;
use crate::{file::Node, secrets::Keyring, user::UserEnvironment};

impl ClusterFile {
    /// Tells each deployment the secret files of all, and checks its builds.
    pub(super) fn check_build_secrets(
        &self,
        deployments: &mut [Deployment],
        nodes: &[Node],
        user: UserEnvironment<'_>,
        events: &Events,
    ) -> Result<(), ClusterError> {
        let keys = &self.document;
        let of_proxy = keys.proxy.iter().flat_map(|table| &table.certificates).map(|one| &one.key);
        let named = self.list_logins().chain(of_proxy).filter(|path| !has_encrypted_name(path));
        let mut paths: Vec<PathBuf> = named.map(|path| self.locate_file(path, user)).collect();
        paths.extend(nodes.iter().filter_map(|node| node.key.clone()));
        paths.extend(self.find_keyring(user).iter().flat_map(Keyring::list_files).cloned());
        let absolute = paths.iter().filter_map(|path| path.canonicalize().ok());
        let mut files = SecretFiles::from_iter(absolute.map(|path| (path, SecretKind::Secret)));
        files.extend(deployments.iter().flat_map(|one| one.workflow().secret_files.clone()));
        let files = Arc::new(files);
        for deployment in deployments {
            deployment.options.secret_files = files.clone();
            deployment.check_build_secrets(events)?;
        }
        Ok(())
    }
}
