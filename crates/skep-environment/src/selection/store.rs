//! Opens the store of a command: the user's own, or one inside it for a cluster whose name another one has.

use std::{
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use skep_cluster::{Home, Settings, file::ClusterFile, hosts};
use skep_context::Context;
use skep_machine::DriverKind;
use skep_model::ClusterName;
use skep_store::Layout;

use super::{
    Selection, SelectionError,
    defaults::{find_file, find_own_file, remember_chosen, select_file},
};
use crate::{command_time, open_home, settings};

/// A cluster with its store and its file, as [`hosts::attach`] takes them.
#[derive(Debug)]
pub struct Attachment {
    /// The store that has the cluster, or would get it.
    pub home: Home,
    /// The cluster.
    pub name: ClusterName,
    /// The command's file, if it is valid.
    pub file: Option<ClusterFile>,
}

impl Selection {
    /// Opens the store of the command's cluster.
    ///
    /// # Errors
    /// If the environment does not provide a directory, or the store is unusable.
    pub fn home(&self) -> Result<Home, SelectionError> {
        let home = (self.prepare)(self.open_store(self.settings()?)?);
        remember_chosen(&home, self.of_environment());
        Ok(home)
    }

    /// Opens the user's own store, also if the command's cluster is in one inside it.
    ///
    /// # Errors
    /// As [`Selection::home`].
    pub fn outer_home(&self) -> Result<Home, SelectionError> {
        Ok(self.open_store(self.settings_at(self.options.root.clone())?)?)
    }

    /// Opens the store if it exists.
    pub fn existing_home(&self) -> Option<Home> {
        let settings = self.settings().ok()?;
        let exists = Layout::new(&settings.root).store_record().is_file();
        exists.then(|| self.open_store(settings).ok().map(self.prepare))?
    }

    fn open_store(&self, settings: Settings) -> Result<Home, skep_store::StoreError> {
        let home = open_home(settings)?;
        let first = self.first_home.get_or_init(|| home.clone());
        Ok(home.with_connections_of(first))
    }

    /// Compares the command's cluster with its file, which is `typed` or else found. From then on,
    /// [`home`](Self::home) opens that cluster's store. Returns `None` if the command has no cluster yet.
    ///
    /// # Errors
    /// If the file's hosts are not one cluster, or their store is unusable.
    pub async fn select_store(
        &self,
        typed: Option<&Path>,
        context: Context<'_>,
    ) -> Result<Option<Attachment>, SelectionError> {
        // The command reports an invalid file.
        let read = |path: Option<PathBuf>| {
            Some(ClusterFile::read(path?).ok()?.with_host_cache(&self.hosts))
        };
        let typed = typed.map(Path::to_owned);
        let of_typed = read(typed.clone()).and_then(|file| file.content().name.clone());
        let name = self.typed_name().cloned().or(of_typed).or_else(|| self.peek_cluster_name());
        let Some(name) = name else { return Ok(None) };
        let own = || find_own_file(&name, || self.existing_home());
        let file = read(typed.or_else(|| match self.options.name {
            Some(_) => own().or_else(find_file),
            None => find_file().or_else(own),
        }));
        let has_hosts = file
            .as_ref()
            .is_some_and(|file| file.content().driver.is_some_and(DriverKind::is_shared));
        let Some(own) = (if has_hosts { Some(self.home()?) } else { self.existing_home() }) else {
            return Ok(None);
        };
        let found = match &file {
            Some(file) => {
                Box::pin(hosts::select_store(&own, &name, file, self.user(), context)).await
            }
            None => hosts::find_store(&own, &name),
        };
        let home = match found {
            // A command that needs the cluster meets this again.
            Err(_) if hosts::find_store(&own, &name).is_err() && !has_hosts => return Ok(None),
            found => found?,
        };
        let inner = (home.id() != own.id()).then(|| home.settings().root.clone());
        self.selected.get_or_init(|| (name.clone(), inner));
        Ok(Some(Attachment { home, name, file }))
    }

    /// Selects the named cluster's own file, such as `skep.prod.toml`, unless the cluster is from another one. A
    /// colleague's store only knows that once it is attached.
    pub fn select_own_file(&self) {
        if let Some(name) = &self.options.name {
            select_file(find_own_file(name, || self.existing_home()));
        }
    }

    fn settings(&self) -> Result<Settings, SelectionError> {
        let inner = self.selected.get().and_then(|(_, inner)| inner.clone());
        self.settings_at(inner.or_else(|| self.options.root.clone()))
    }

    fn settings_at(&self, root: Option<PathBuf>) -> Result<Settings, SelectionError> {
        let root = root.ok_or(SelectionError::NoHome)?;
        let root = std::path::absolute(&root).unwrap_or(root);
        skep_guest::access::check_directory(&root).map_err(SelectionError::Directory)?;
        let user = rustix::process::geteuid().as_raw();
        let owner = match Layout::new(&root).store_record().metadata() {
            // Stores are private to their user.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => root.metadata(),
            found => found,
        };
        if let Some(owner) = owner.ok().map(|found| found.uid()).filter(|uid| *uid != user) {
            return Err(SelectionError::OtherOwner { root, owner, user });
        }
        Ok(Settings { now: command_time(), ..settings(root, &self.options.command_line) })
    }
}
