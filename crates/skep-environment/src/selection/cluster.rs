//! Selects a command's cluster.

use skep_cluster::{
    Cluster, ClusterError, Home,
    file::{self, ClusterFile},
    hosts,
    recovery::unfinished::removal,
};
use skep_model::ClusterName;

use super::{
    Notice, Selection, SelectionError,
    defaults::{
        cluster_here, cluster_of_file, default_cluster, find_file, find_file_above, is_of_file,
        work_on,
    },
};

impl Selection {
    /// The command's cluster: the named one, else the only one, else the default name.
    ///
    /// # Errors
    /// If the store cannot be read, or several clusters are possible.
    pub fn cluster_name(&self, home: &Home) -> Result<ClusterName, SelectionError> {
        self.needs_no_engine()?;
        let name = self.which_cluster(home)?;
        self.check_unambiguous(&name)?;
        if self.options.deletes {
            self.check_protection(home, &name)?;
        }
        work_on(home, &name);
        Ok(name)
    }

    /// Refuses a name that several clusters have, unless the command's file has selected one.
    pub(super) fn check_unambiguous(&self, name: &ClusterName) -> Result<(), SelectionError> {
        if self.selected.get().is_none_or(|(selected, _)| selected != name) {
            hosts::find_store(&self.outer_home()?, name)?;
        }
        Ok(())
    }

    /// The cluster that [`Selection::cluster_name`] selects, without its checks; `None` if that is unknown.
    pub(super) fn peek_cluster_name(&self) -> Option<ClusterName> {
        if let Some(name) = self.options.name.clone().or(self.cluster_here().ok()?) {
            return Some(name);
        }
        let home = self.existing_home()?;
        match (home.chosen(), &home.clusters().ok()?[..]) {
            (Some(chosen), _) => Some(chosen),
            (None, [only]) => Some(only.clone()),
            (None, _) => Some(default_cluster()),
        }
    }

    /// Refuses a deletion in a protected cluster that the command line does not name.
    ///
    /// # Errors
    /// [`ClusterError::Protected`].
    pub(super) fn check_protection(
        &self,
        home: &Home,
        name: &ClusterName,
    ) -> Result<(), SelectionError> {
        let by_file = || {
            cluster_of_file().as_ref() == Some(name)
                && find_file().and_then(|path| ClusterFile::read(path).ok()?.protects())
                    == Some(true)
        };
        if self.typed_name() == Some(name) || !file::is_protected(home, name) && !by_file() {
            return Ok(());
        }
        Err(ClusterError::protected(name).into())
    }

    fn which_cluster(&self, home: &Home) -> Result<ClusterName, SelectionError> {
        if let Some(name) = &self.options.name {
            if self.options.deletes {
                self.may_delete_in(home, name)?;
            }
            return Ok(name.clone());
        }
        if let Some(name) = self.cluster_here()? {
            if self.options.deletes {
                self.may_delete_by_file(home, &name)?;
            }
            return Ok(name);
        }
        if let Some((name, Some(_))) = self.selected.get() {
            return Ok(name.clone());
        }
        if let Some(chosen) = home.chosen() {
            return Ok(chosen);
        }
        let there = home.clusters()?;
        match there.as_slice() {
            [] => Ok(default_cluster()),
            [only] => Ok(only.clone()),
            several if several.contains(&default_cluster()) => Ok(default_cluster()),
            several => Err(SelectionError::SeveralClusters(several.to_vec())),
        }
    }

    /// Checks the cluster before a deletion. If the environment selects it, says so, and
    /// returns an error if the directory's cluster file describes another one.
    ///
    /// # Errors
    /// [`SelectionError::VariableConflict`].
    pub(super) fn may_delete_in(
        &self,
        home: &Home,
        name: &ClusterName,
    ) -> Result<(), SelectionError> {
        if self.of_environment() != Some(name) {
            return Ok(());
        }
        if let Some(here) = cluster_of_file().filter(|here| !is_of_file(home, name, here)) {
            return Err(SelectionError::VariableConflict { name: name.clone(), here });
        }
        self.warn_once(&Notice::ClusterByVariable(name.clone()));
        Ok(())
    }

    /// Checks a cluster that only the nearest file selects before a deletion. Says if it belongs to another directory.
    ///
    /// # Errors
    /// As [`check_chosen`].
    pub(super) fn may_delete_by_file(
        &self,
        home: &Home,
        name: &ClusterName,
    ) -> Result<(), SelectionError> {
        check_chosen(home, name)?;
        // A damaged store must not prevent the removal of a cluster.
        let origin =
            find_file().and_then(|path| file::find_other_origin(home, name, &path).ok()?);
        if let Some(origin) = origin {
            self.warn_once(&Notice::OtherOrigin { name: name.clone(), origin, file: None });
        }
        Ok(())
    }

    /// Checks an engine that the environment selects before a deletion, as it does a cluster.
    ///
    /// # Errors
    /// [`SelectionError::EngineConflict`].
    pub fn check_engine(&self, engine: &str) -> Result<(), SelectionError> {
        if self.options.engine_is_typed || !self.options.deletes {
            return Ok(());
        }
        if let Some(here) = cluster_of_file() {
            return Err(SelectionError::EngineConflict { engine: engine.into(), here });
        }
        self.warn_once(&Notice::EngineByVariable(engine.into()));
        Ok(())
    }

    /// Rejects a named engine for commands that use machines, because the machines could belong to
    /// another swarm.
    ///
    /// # Errors
    /// [`SelectionError::NeedsMachines`].
    pub fn needs_no_engine(&self) -> Result<(), SelectionError> {
        if self.options.engine_is_typed { Err(SelectionError::NeedsMachines) } else { Ok(()) }
    }

    /// The cluster of the current directory's file. Without a name in the file, it is the default
    /// cluster. An unreadable file may describe any cluster.
    pub(super) fn cluster_here(&self) -> Result<Option<ClusterName>, SelectionError> {
        let named = cluster_here().map_err(SelectionError::UnreadableFile)?;
        Ok(named.or_else(|| find_file().map(|_| default_cluster())))
    }

    /// Opens the command's cluster.
    ///
    /// # Errors
    /// If it does not exist.
    pub fn cluster(&self) -> Result<Cluster, SelectionError> {
        let home = self.home()?;
        let name = self.cluster_name(&home)?;
        let cluster = Cluster::open(&home, &name).map_err(|error| match error {
            ClusterError::NoCluster { .. }
                if self.options.name.is_none()
                    && home.clusters().is_ok_and(|all| all.is_empty()) =>
            {
                SelectionError::NoCluster { machine: None }
            }
            other => other.into(),
        })?;
        self.warn_of_removal(&cluster);
        Ok(cluster)
    }

    /// Warns if the cluster is being removed.
    pub(super) fn warn_of_removal(&self, cluster: &Cluster) {
        let name = &cluster.record().name;
        if let Some(removal) = removal(cluster.home(), name) {
            self.warn(&Notice::Removal(name.clone(), removal));
        }
    }
}

/// Checks the cluster `name` of the nearest file before a deletion.
///
/// # Errors
/// [`SelectionError::DefaultConflict`] if the file is in a parent directory and `skep use` has chosen another cluster.
pub(super) fn check_chosen(home: &Home, name: &ClusterName) -> Result<(), SelectionError> {
    match (find_file_above(), home.chosen()) {
        (Some(path), Some(chosen)) if chosen != *name => {
            Err(SelectionError::DefaultConflict { chosen, path, name: name.clone() })
        }
        _ => Ok(()),
    }
}
