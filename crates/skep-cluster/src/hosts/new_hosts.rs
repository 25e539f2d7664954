//! The hosts of a file that are not machines of its cluster, because they replace lost ones.

use futures_util::future::try_join_all;
use skep_access::{Cluster, ClusterError, Home, team};
use skep_context::Context;
use skep_deploy::backups::{ListedBackup, Repository, Restic};
use skep_lifecycle::machines::unknown_host::VisitedHost;
use skep_model::ClusterName;
use skep_spec::{ClusterFile, ClusterSpec, Nodes, UserEnvironment};

use super::{attach_hosts, find_own_keys, has_hosts_of};
use crate::{consent::Consent, observe::hosts::list_hosts};

/// A cluster file, and the store that has its cluster or is to get it.
#[derive(Debug, Clone, Copy)]
pub struct NewHosts<'a> {
    pub home: &'a Home,
    pub name: &'a ClusterName,
    pub file: &'a ClusterFile,
    pub user: UserEnvironment<'a>,
}

impl NewHosts<'_> {
    async fn read_hosts(&self, context: Context<'_>) -> Result<ClusterSpec, ClusterError> {
        match has_hosts_of(self.file, self.name) {
            true => self.file.to_hosts(self.user, context).await,
            false => Ok(ClusterSpec::default()),
        }
    }

    async fn attach(&self, spec: &ClusterSpec, context: Context<'_>) -> Result<bool, ClusterError> {
        let own_file = find_own_keys(self.user);
        let consent = Consent::default();
        attach_hosts(self.home, self.name, spec, own_file.as_deref(), &consent, context).await?;
        Ok(self.home.has_cluster(self.name))
    }

    /// Adds the cluster to the store from the hosts that are not `replaced`. If none of them has it, returns all hosts of
    /// the file, whose keys the user must then confirm.
    ///
    /// # Errors
    /// As [`attach`](super::attach) and [`VisitedHost::visit`].
    pub async fn attach_or_visit(
        &self,
        replaced: &[String],
        context: Context<'_>,
    ) -> Result<Option<Vec<VisitedHost>>, ClusterError> {
        let spec = self.read_hosts(context).await?;
        let mut others = spec.named().to_vec();
        others.retain(|node| {
            !replaced.iter().any(|name| name.eq_ignore_ascii_case(node.name.as_str()))
        });
        let mut survivors = spec.clone();
        survivors.nodes = Nodes::Exactly(others);
        if spec.named().is_empty() || self.attach(&survivors, context).await? {
            return Ok(None);
        }
        let home = &spec.configure_home(self.home);
        let hosts = list_hosts(self.name, &spec);
        let each = hosts.iter().map(|host| VisitedHost::visit(home, self.name, host, context));
        try_join_all(Vec::from_iter(each)).await.map(Some)
    }

    /// Adds the keys of hosts to the team's file. Returns whether these hosts have the cluster, which the store then has too.
    ///
    /// # Errors
    /// As [`attach`](super::attach).
    pub async fn trust_and_attach(
        &self,
        hosts: &[VisitedHost],
        context: Context<'_>,
    ) -> Result<bool, ClusterError> {
        let spec = self.read_hosts(context).await?;
        let home = &spec.configure_home(self.home);
        hosts.iter().try_for_each(|host| host.share_keys(home))?;
        self.attach(&spec, context).await
    }

    /// Returns the machines for which the file has another server, or which were reinstalled.
    ///
    /// # Errors
    /// As [`ClusterFile::to_hosts`].
    pub async fn list_replaced(&self, context: Context<'_>) -> Result<Vec<String>, ClusterError> {
        let Ok(cluster) = Cluster::open(self.home, self.name) else { return Ok(Vec::new()) };
        let mut names = Vec::new();
        for host in list_hosts(self.name, &self.read_hosts(context).await?) {
            let Some(login) = host.login() else { continue };
            let machine = cluster.record().machine(host.name.as_str());
            let Some(machine) = machine.filter(|one| one.node.is_some()) else { continue };
            let is_blank = async || {
                let guest = cluster.guest(machine, context.cancel).await?;
                let facts = skep_guest::adopt::team::read_state(&guest, context.cancel).await?;
                Ok::<_, ClusterError>(facts.owner.is_none())
            };
            // A host that does not answer is not known to be new, and the restoration reports it.
            if machine.ssh_address() != Some(login.address) || matches!(is_blank().await, Ok(true))
            {
                names.push(host.name.to_string());
            }
        }
        Ok(names)
    }

    /// Lists the backups through a machine of the cluster, or else through a host of the file. Such a host gets an engine if
    /// it has none, because restic runs in a container.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`] for a host whose key nothing confirms; as [`Restic::list_backups`].
    pub async fn list_backups(
        &self,
        repository: &Repository,
        context: Context<'_>,
    ) -> Result<Vec<ListedBackup>, ClusterError> {
        let cluster = Cluster::open(self.home, self.name);
        let is_lost = match &cluster {
            Ok(cluster) => team::is_lost(cluster, context).await,
            Err(_) => true,
        };
        let spec = if is_lost { self.read_hosts(context).await? } else { ClusterSpec::default() };
        let home = &spec.configure_home(self.home);
        let hosts = list_hosts(self.name, &spec);
        let each = hosts.iter().map(|host| VisitedHost::visit(home, self.name, host, context));
        let (visited, errors): (Vec<_>, Vec<_>) =
            futures_util::future::join_all(Vec::from_iter(each))
                .await
                .into_iter()
                .partition(Result::is_ok);
        // The host gets the password of the backups.
        let (trusted, unknown): (Vec<_>, Vec<_>) =
            visited.into_iter().flatten().partition(|host| !host.keys.is_first_sight);
        let restic =
            match (trusted.iter().min_by_key(|host| !host.facts.is_running), unknown.first()) {
                (Some(host), _) => {
                    let engine = Box::pin(host.start_engine(context)).await?;
                    Restic::on_host(repository, home, engine, host.guest.clone(), context).await?
                }
                (None, Some(host)) => {
                    let machine = host.host.name.clone();
                    let key = host.keys.fingerprint();
                    return Err(
                        skep_access::error::RecoveryError::UnknownKey { machine, key }.into()
                    );
                }
                (None, None) => {
                    errors.into_iter().try_for_each(|visit| visit.map(drop))?;
                    Restic::connect_to_any(repository, &cluster?, context).await?
                }
            };
        restic.list_backups(context.cancel).await
    }
}
