//! Finds the clusters of the machines that a command names.

use skep_cluster::{Cluster, ClusterError, Home, connect::find};

use super::{
    Selection, SelectionError,
    defaults::{default_cluster, work_on},
};

impl Selection {
    /// As [`Selection::cluster`], for commands with machine names: `CLUSTER/MACHINE` selects the
    /// cluster, too.
    ///
    /// # Errors
    /// As [`Selection::cluster`].
    pub fn cluster_with(&self, machines: &[String]) -> Result<Cluster, SelectionError> {
        match machines.iter().find(|machine| machine.contains('/')) {
            Some(machine) if self.typed_name().is_none() => self.cluster_of(machine),
            _ => self.cluster(),
        }
    }

    /// A machine's cluster: the named one, else the one that has it.
    ///
    /// # Errors
    /// If no cluster or several have the machine.
    pub fn cluster_of(&self, machine: &str) -> Result<Cluster, SelectionError> {
        let mut found = self.clusters_of(&[machine.to_owned()])?;
        let missing = || ClusterError::NoSuchMachine { machine: machine.into() };
        Ok(found.pop().ok_or_else(missing)?.0)
    }

    /// Groups machines by cluster, in the given order.
    ///
    /// # Errors
    /// As [`Selection::cluster_of`], for the first missing machine.
    pub fn clusters_of(
        &self,
        machines: &[String],
    ) -> Result<Vec<(Cluster, Vec<String>)>, SelectionError> {
        let found = self.find_clusters_of(machines)?;
        found.iter().try_for_each(|(cluster, _)| self.check_unambiguous(&cluster.record().name))?;
        // `CLUSTER/MACHINE` names the cluster, too.
        if self.options.deletes && !machines.iter().all(|machine| machine.contains('/')) {
            for (cluster, _) in &found {
                self.check_protection(cluster.home(), &cluster.record().name)?;
            }
        }
        Ok(found)
    }

    fn find_clusters_of(
        &self,
        machines: &[String],
    ) -> Result<Vec<(Cluster, Vec<String>)>, SelectionError> {
        self.needs_no_engine()?;
        let home = self.home()?;
        if let Some(name) = self.of_environment()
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
                if self.options.deletes {
                    self.may_delete_in(&home, &cluster.record().name)?;
                }
                self.warn_of_removal(cluster);
            }
            return Ok(found);
        }
        if let Some(name) = &self.options.name {
            let cluster = Cluster::open(&home, name)?;
            if self.options.deletes {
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

    /// Rejects machines outside the cluster selected by the directory's file or the user's default, unless they are named
    /// with their cluster. Does not apply to docker-machine, which has no clusters.
    fn are_meant(
        &self,
        home: &Home,
        machines: &[String],
        found: &[(Cluster, Vec<String>)],
    ) -> Result<(), SelectionError> {
        if self.options.ignores_clusters || machines.iter().all(|name| name.contains('/')) {
            return Ok(());
        }
        let Some(meant) = self.cluster_here()?.or_else(|| home.chosen()) else { return Ok(()) };
        if self.options.deletes {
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
                let other = cluster.record().name.clone();
                return Err(SelectionError::InOtherCluster { machine: name.clone(), meant, other });
            }
        }
        Ok(())
    }

    /// The error for a missing machine, with the existing ones.
    fn no_such(&self, home: &Home, machine: &str) -> SelectionError {
        let gone = || ClusterError::NoSuchMachine { machine: machine.into() };
        match home.clusters().unwrap_or_default().as_slice() {
            [] => SelectionError::NoCluster { machine: Some(machine.into()) },
            [only] => match Cluster::open(home, only).map(|cluster| cluster.machine(machine).err())
            {
                Ok(Some(error)) | Err(error) => error.into(),
                Ok(None) => gone().into(),
            },
            _ => gone().into(),
        }
    }
}
