//! Selects a command's cluster and machines.

use skep_cluster::{
    Cluster, ClusterError, Home,
    connect::find,
    file::{self, ClusterFile},
    hosts,
    recovery::unfinished::{Removal, removal},
};
use skep_model::ClusterName;

use super::Context;
use crate::{
    cluster_name::{
        cluster_here, cluster_of_file, default_cluster, find_file, find_file_above, is_of_file,
        name_option, work_on,
    },
    failure::Failure,
    persona::Persona,
};

impl Context {
    /// The command's cluster: the named one, else the only one, else the default name.
    ///
    /// # Errors
    /// A [`Failure`] if the store cannot be read, or several clusters are possible.
    pub fn cluster_name(&self, home: &Home) -> Result<ClusterName, Failure> {
        self.needs_no_engine()?;
        let name = self.which_cluster(home)?;
        self.check_unambiguous(&name)?;
        if self.deletes {
            self.check_protection(home, &name)?;
        }
        work_on(home, &name);
        Ok(name)
    }

    /// Refuses a name that several clusters have, unless the command's file has selected one.
    pub(crate) fn check_unambiguous(&self, name: &ClusterName) -> Result<(), Failure> {
        if self.selected.get().is_none_or(|(selected, _)| selected != name) {
            hosts::find_store(&self.outer_home()?, name)?;
        }
        Ok(())
    }

    /// The cluster that [`Context::cluster_name`] selects, without its checks; `None` if that is unknown.
    pub(crate) fn peek_cluster_name(&self) -> Option<ClusterName> {
        if let Some(name) = self.global.name.clone().or(self.cluster_here().ok()?) {
            return Some(name);
        }
        let home = self.existing_home()?;
        match &home.clusters().ok()?[..] {
            [only] => Some(only.clone()),
            _ => Some(home.chosen().unwrap_or_else(default_cluster)),
        }
    }

    /// Refuses a deletion in a protected cluster that the command line does not name.
    ///
    /// # Errors
    /// A [`Failure`] with the option.
    pub(crate) fn check_protection(&self, home: &Home, name: &ClusterName) -> Result<(), Failure> {
        let by_file = || {
            cluster_of_file().as_ref() == Some(name)
                && find_file().and_then(|path| ClusterFile::read(path).ok()?.protects())
                    == Some(true)
        };
        if self.global.typed_name() == Some(name) || !file::is_protected(home, name) && !by_file() {
            return Ok(());
        }
        Err(ClusterError::protected(name).into())
    }

    fn which_cluster(&self, home: &Home) -> Result<ClusterName, Failure> {
        if let Some(name) = &self.global.name {
            if self.deletes {
                self.may_delete_in(home, name)?;
            }
            return Ok(name.clone());
        }
        if let Some(name) = self.cluster_here()? {
            if self.deletes {
                self.may_delete_by_file(home, &name)?;
            }
            return Ok(name);
        }
        if let Some((name, Some(_))) = self.selected.get() {
            return Ok(name.clone());
        }
        let there = home.clusters()?;
        match there.as_slice() {
            [] => Ok(default_cluster()),
            [only] => Ok(only.clone()),
            several if several.contains(&default_cluster()) => Ok(default_cluster()),
            several => {
                let names: Vec<_> = several.iter().map(ClusterName::as_str).collect();
                Err(Failure::usage(format!("choose a cluster: {}", names.join(", ")))
                    .with_fix("use --name, or set a default with `skep use`"))
            }
        }
    }

    /// Checks the cluster before a deletion. If the environment selects it, prints its name, and
    /// returns an error if the directory's cluster file describes another one.
    ///
    /// # Errors
    /// A [`Failure`] that names both.
    pub(crate) fn may_delete_in(&self, home: &Home, name: &ClusterName) -> Result<(), Failure> {
        if self.global.of_environment() != Some(name) {
            return Ok(());
        }
        if let Some(here) = cluster_of_file().filter(|here| !is_of_file(home, name, here)) {
            return Err(Failure::usage(format!(
                "SKEP_CLUSTER selects cluster {name}, but {} here describes cluster {here}",
                file::NAME
            ))
            .with_fix(format!("select one with --name {name} or --name {here}")));
        }
        self.show(format!("cluster {name} is selected by SKEP_CLUSTER; --name overrides it"));
        Ok(())
    }

    /// Checks a cluster that only the nearest file selects before a deletion. Says if it belongs to another directory.
    ///
    /// # Errors
    /// As [`check_chosen`].
    fn may_delete_by_file(&self, home: &Home, name: &ClusterName) -> Result<(), Failure> {
        check_chosen(home, name)?;
        // A damaged store must not prevent the removal of a cluster.
        let origin =
            find_file().and_then(|path| file::find_other_origin(home, name, &path).ok()?);
        if let Some(origin) = origin {
            self.show(format!("cluster {name} belongs to {}", origin.display()));
        }
        Ok(())
    }

    /// The same check for an engine that the environment selects.
    pub(super) fn show_engine(&self, engine: &str) -> Result<(), Failure> {
        if self.global.engine_is_typed {
            return Ok(());
        }
        if let Some(here) = cluster_of_file() {
            return Err(Failure::usage(format!(
                "SKEP_ENGINE selects {engine}, but {} here describes cluster {here}",
                file::NAME
            ))
            .with_fix(format!("select one with --engine {engine} or --name {here}")));
        }
        self.show(format!("engine {engine} is selected by SKEP_ENGINE; --engine overrides it"));
        Ok(())
    }

    fn show(&self, text: String) {
        self.shown.call_once(|| self.events.warn("", text));
    }

    /// Rejects `--engine` for commands that use machines, because the machines could belong to
    /// another swarm.
    pub(crate) fn needs_no_engine(&self) -> Result<(), Failure> {
        if !self.global.engine_is_typed {
            return Ok(());
        }
        let text = "this command needs a cluster's machines and cannot be used with --engine";
        Err(Failure::usage(text).with_fix("name the cluster with --name"))
    }

    /// The cluster of the current directory's file. Without a name in the file, it is the default
    /// cluster. An unreadable file may describe any cluster.
    fn cluster_here(&self) -> Result<Option<ClusterName>, Failure> {
        let named = cluster_here().map_err(|why| {
            Failure::usage(format!("cannot choose a cluster: {why}"))
                .with_fix("correct the file, or use --name")
        })?;
        Ok(named.or_else(|| find_file().map(|_| default_cluster())))
    }

    /// Opens the command's cluster.
    ///
    /// # Errors
    /// A [`Failure`] if it does not exist.
    pub fn cluster(&self) -> Result<Cluster, Failure> {
        let home = self.home()?;
        let name = self.cluster_name(&home)?;
        let cluster = Cluster::open(&home, &name).map_err(|error| match error {
            ClusterError::NoCluster { .. }
                if self.global.name.is_none()
                    && home.clusters().is_ok_and(|all| all.is_empty()) =>
            {
                no_cluster()
            }
            other => Failure::from(other),
        })?;
        self.warn_of_removal(&cluster);
        Ok(cluster)
    }

    /// As [`Context::cluster`], for commands with machine names: `CLUSTER/MACHINE` selects the
    /// cluster, too.
    ///
    /// # Errors
    /// As [`Context::cluster`].
    pub fn cluster_with(&self, machines: &[String]) -> Result<Cluster, Failure> {
        match machines.iter().find(|machine| machine.contains('/')) {
            Some(machine) if self.global.typed_name().is_none() => self.cluster_of(machine),
            _ => self.cluster(),
        }
    }

    /// Warns if the cluster is being removed.
    fn warn_of_removal(&self, cluster: &Cluster) {
        let name = &cluster.record().name;
        let option = name_option(name);
        match removal(cluster.home(), name) {
            None => {}
            Some(Removal::UnderWay(holder)) => {
                self.events.warn("", format!("cluster {name} is being removed ({holder})"));
            }
            Some(Removal::Interrupted) => self.events.warn(
                "",
                format!(
                    "the removal of cluster {name} was interrupted: resume it with `skep \
                     down{option}`, or restore the cluster with `skep up{option}`"
                ),
            ),
        }
    }

    /// A machine's cluster: the named one, else the one that has it.
    ///
    /// # Errors
    /// A [`Failure`] if no cluster or several have the machine.
    pub fn cluster_of(&self, machine: &str) -> Result<Cluster, Failure> {
        let mut found = self.clusters_of(&[machine.to_owned()])?;
        let missing = || ClusterError::NoSuchMachine { machine: machine.into() };
        Ok(found.pop().ok_or_else(missing)?.0)
    }

    /// Groups machines by cluster, in the given order.
    ///
    /// # Errors
    /// As [`Context::cluster_of`], for the first missing machine.
    pub fn clusters_of(&self, machines: &[String]) -> Result<Vec<(Cluster, Vec<String>)>, Failure> {
        let found = self.find_clusters_of(machines)?;
        found.iter().try_for_each(|(cluster, _)| self.check_unambiguous(&cluster.record().name))?;
        // `CLUSTER/MACHINE` names the cluster, too.
        if self.deletes && !machines.iter().all(|machine| machine.contains('/')) {
            for (cluster, _) in &found {
                self.check_protection(cluster.home(), &cluster.record().name)?;
            }
        }
        Ok(found)
    }

    fn find_clusters_of(
        &self,
        machines: &[String],
    ) -> Result<Vec<(Cluster, Vec<String>)>, Failure> {
        self.needs_no_engine()?;
        let home = self.home()?;
        if let Some(name) = self.global.of_environment()
            && machines.iter().any(|machine| machine.contains('/'))
        {
            // `CLUSTER/MACHINE` takes precedence over the environment, which selects the cluster of
            // the other names.
            let full = |machine: &String| match machine.contains('/') {
                true => machine.clone(),
                false => format!("{name}/{machine}"),
            };
            let found =
                find::clusters_of(&home, &machines.iter().map(full).collect::<Vec<_>>(), None)?;
            for (cluster, _) in &found {
                if self.deletes {
                    self.may_delete_in(&home, &cluster.record().name)?;
                }
                self.warn_of_removal(cluster);
            }
            return Ok(found);
        }
        if let Some(name) = &self.global.name {
            let cluster = Cluster::open(&home, name)?;
            if self.deletes {
                self.may_delete_in(&home, name)?;
            }
            let name = |machine: &String| Ok(cluster.machine(machine)?.name.to_string());
            let names = machines.iter().map(name).collect::<Result<_, ClusterError>>()?;
            work_on(&home, &cluster.record().name);
            self.warn_of_removal(&cluster);
            return Ok(vec![(cluster, names)]);
        }
        match find::clusters_of(&home, machines, Some(&default_cluster())) {
            Err(ClusterError::NoSuchMachine { machine }) => Err(self.no_such(&home, &machine)),
            found => {
                let found = found?;
                self.are_meant(&home, machines, &found)?;
                if let [(only, _)] = found.as_slice() {
                    work_on(&home, &only.record().name);
                }
                found.iter().for_each(|(cluster, _)| self.warn_of_removal(cluster));
                Ok(found)
            }
        }
    }

    /// Rejects machines outside the cluster selected by the directory's file or `skep use`, unless they are named
    /// with their cluster. Does not apply to docker-machine, which has no clusters.
    fn are_meant(
        &self,
        home: &Home,
        machines: &[String],
        found: &[(Cluster, Vec<String>)],
    ) -> Result<(), Failure> {
        if self.persona == Persona::DockerMachine || machines.iter().all(|name| name.contains('/'))
        {
            return Ok(());
        }
        let Some(meant) = self.cluster_here()?.or_else(|| home.chosen()) else { return Ok(()) };
        if self.deletes {
            self.may_delete_by_file(home, &meant)?;
        }
        let own = found.iter().find(|(cluster, _)| cluster.record().name == meant);
        let others = found.iter().filter(|(cluster, _)| cluster.record().name != meant);
        for (cluster, names) in others {
            let is_strange = |name: &&String| {
                let machine = cluster.record().machine(name);
                // Individual machines have unique names.
                machines.contains(name)
                    && !own.is_some_and(|(_, own)| own.contains(name))
                    && machine.is_some_and(|machine| machine.role.is_some())
            };
            if let Some(name) = names.iter().find(is_strange) {
                let other = &cluster.record().name;
                return Err(Failure::failed(format!(
                    "machine {name} not found in cluster {meant}; use {other}/{name} for the one \
                     in the other cluster"
                )));
            }
        }
        Ok(())
    }

    /// The error for a missing machine, with the existing ones.
    fn no_such(&self, home: &Home, machine: &str) -> Failure {
        let gone = || ClusterError::NoSuchMachine { machine: machine.into() };
        match home.clusters().unwrap_or_default().as_slice() {
            [] => {
                let theirs = Failure::from(gone()).theirs.unwrap_or_default();
                no_cluster().with_theirs(theirs)
            }
            [only] => match Cluster::open(home, only).map(|cluster| cluster.machine(machine).err())
            {
                Ok(Some(error)) | Err(error) => error.into(),
                Ok(None) => gone().into(),
            },
            _ => gone().into(),
        }
    }
}

/// Checks the cluster `name` of the nearest file before a deletion.
///
/// # Errors
/// A [`Failure`] that names both, if the file is in a parent directory and `skep use` has chosen another cluster.
pub(crate) fn check_chosen(home: &Home, name: &ClusterName) -> Result<(), Failure> {
    match (find_file_above(), home.chosen()) {
        (Some(path), Some(chosen)) if chosen != *name => Err(Failure::preflight(format!(
            "`skep use` selects cluster {chosen}, but {} describes cluster {name}: nothing was changed",
            path.display()
        ))
        .with_fix(format!("select one with --name {chosen} or --name {name}"))),
        _ => Ok(()),
    }
}

fn no_cluster() -> Failure {
    Failure::failed("no cluster exists").with_fix("create one with `skep up`")
}
