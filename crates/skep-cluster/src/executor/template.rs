//! Swarm templates: a new cluster starts as a copy of the nearest saved, empty swarm.
//!
//! ```text
//!  no swarm has a node for each machine:  machines start and join ─► saved ─► removed ─┐
//!  one has, maybe with more or other names:                                            ├─► copied ─► CA rotated
//!  too large to be saved:                 its first machines; the others join ─────────┘
//! ```
//!
//! The first cluster is a copy too, so that no cluster has the keys that remain in a template.

mod saved;

use std::{path::Path, time::Duration};

use futures_util::future::{join_all, try_join_all};
use skep_access::{Cluster, ClusterError, ClusterRecord, MachineRecord, swarms::format_names};
use skep_context::{Context, deadline_after};
use skep_guest::Guest;
use skep_lifecycle::machines::{provision::machine_plan, unfinished};
use skep_machine::{MachineError, Provider, Work, roles::SwarmTemplates, subnet::overlay_pools};
use skep_model::{MachineName, Reason};
use skep_os::{Template, TemplateKey};
use skep_spec::ClusterSpec;
use skep_swarm::{Expected, NodeId};

use self::saved::{Fit, SavedNode, SavedSwarm, Shape};

/// The sizes of swarms that are saved. A single machine gains little, and each machine takes disk space.
const SMALLEST: usize = 2;
const LARGEST: usize = 5;

/// Interval between queries for a manager.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A new cluster that can start from a template.
pub(super) struct SwarmTemplate<'a> {
    /// The cluster before it has a swarm.
    cluster: &'a Cluster,
    driver: &'a dyn Provider,
    templates: &'a dyn SwarmTemplates,
    settings: String,
    /// Its machines. Those beyond the largest template have no shape.
    machines: Vec<(MachineName, Option<Shape>)>,
    /// The key of its own template, unless it is too large.
    key: Option<TemplateKey>,
    work: Work<'a>,
}

/// A cluster with suspended copies of a template's machines.
pub(super) struct TemplateCopy<'a> {
    template: &'a SwarmTemplate<'a>,
    /// With the nodes of the copies on record.
    pub(super) cluster: Cluster,
    digest: String,
    fit: Fit,
}

impl<'a> SwarmTemplate<'a> {
    /// Returns `None` if the cluster has machines already, or cannot be copied.
    pub(super) async fn of(
        cluster: &'a Cluster,
        spec: &ClusterSpec,
        driver: &'a dyn Provider,
        work: Work<'a>,
    ) -> Result<Option<Self>, ClusterError> {
        let home = cluster.home();
        let record = cluster.record();
        let Some(templates) = driver.swarm_templates() else { return Ok(None) };
        let is_new = |machine: &MachineRecord| machine.role.is_some() && machine.node.is_none();
        if record.machines.len() < SMALLEST
            || record.registry.is_some()
            || !record.machines.iter().all(is_new)
            || !driver.disks(&record.name).await?.is_empty()
        {
            return Ok(None);
        }
        let authority = home.authority()?;
        let mut sources = Vec::new();
        let mut machines: Vec<_> =
            record.machines.iter().map(|one| (one.name.clone(), None)).collect();
        for (machine, (_, shape)) in record.machines.iter().zip(&mut machines).take(LARGEST) {
            if cluster.read_chosen_engine(&machine.name)? != home.engine_version {
                return Ok(None);
            }
            let plan = machine_plan(cluster, machine, &authority)?;
            let Some(source) = templates.template_of(&plan, work.context).await? else {
                return Ok(None);
            };
            let template = source.digest.clone();
            let address = plan.address;
            *shape = machine.role.map(|role| Shape { template, role, address });
            sources.push(source);
        }
        let mut settings = spec.swarm.initial();
        settings.pools = overlay_pools(&home.settings().host_root, &settings.pools).0;
        // A template without the last word has a plain ingress network, and fits no cluster.
        let settings = format!("{:?} {settings:?} encrypted", record.subnet);
        let names: Vec<_> = machines.iter().map(|(name, _)| name.clone()).collect();
        let parts = [format!("{machines:?}"), settings.clone()];
        // Clusters that run side by side differ only in their network, which their swarms store.
        let network = record.subnet.map(|net| format!(" in {net}")).unwrap_or_default();
        let key = TemplateKey::of_swarm(
            &sources,
            format!("swarm of {}{network}", format_names(&names)),
            &parts,
        );
        let key = key.filter(|_| machines.len() <= LARGEST);
        Template::prune_swarms(&home.layout().os(), home.now()).map_err(MachineError::from)?;
        Ok(Some(Self { cluster, driver, templates, settings, machines, key, work }))
    }

    /// Returns the digest of the template that starts fastest. Machines only join one if the cluster cannot have its own.
    fn nearest(&self) -> Option<(String, Fit)> {
        let least = if self.key.is_some() { self.machines.len() } else { SMALLEST };
        let fit = |(digest, directory): (String, std::path::PathBuf)| {
            Some((digest, SavedSwarm::read(&directory)?.fit(&self.settings, &self.machines)?))
        };
        let swarms = Template::swarms(&self.cluster.home().layout().os()).ok()?;
        let fits = swarms.into_iter().filter_map(fit).filter(|(_, fit)| fit.copies.len() >= least);
        fits.min_by_key(|(_, fit)| fit.cost())
    }

    /// Copies the machines of the nearest template. `None` if there is none, or it cannot be copied.
    pub(super) async fn copy(&'a self) -> Result<Option<TemplateCopy<'a>>, ClusterError> {
        let home = self.cluster.home();
        let Some((digest, fit)) = self.nearest() else { return Ok(None) };
        let found = Template::use_swarm(&home.layout().os(), &digest, home.now());
        let Ok(Some(directory)) = found else { return Ok(None) };
        let mut record = self.cluster.record().clone();
        record.swarm.clone_from(&fit.swarm);
        record.shares_secrets = true;
        for machine in &mut record.machines {
            machine.node = fit.copies.get(&machine.name).map(|node| node.id.clone());
        }
        let copied =
            TemplateCopy { template: self, cluster: Cluster::new(home, record), digest, fit };
        match self.all_or_none(copied.create(&directory)).await {
            Ok(()) => Ok(Some(copied)),
            Err(error) if error.is_cancelled() => Err(error),
            Err(error) => {
                self.warn("cannot use the swarm template", &error);
                copied.discard();
                self.remove_machines().await.map(|()| None)
            }
        }
    }

    /// Turns the running machines of a new swarm into the template, and returns whether that was attempted. Afterwards
    /// they are removed; if that fails, which is only a warning, they may also be suspended or running.
    pub(super) async fn save(&self, swarm: &ClusterRecord) -> Result<bool, ClusterError> {
        let home = self.cluster.home();
        let context = self.work.context;
        let Context { events, cancel, .. } = context;
        let Some(key) = &self.key else { return Ok(false) };
        let ids: Vec<_> = swarm.machines.iter().map(|machine| self.cluster.id(machine)).collect();
        let nodes = self.machines.iter().cloned().filter_map(|(name, shape)| {
            Some(SavedNode { id: swarm.machine(name.as_str())?.node.clone()?, name, shape: shape? })
        });
        let saved = SavedSwarm::new(swarm.swarm.clone(), self.settings.clone(), nodes.collect());
        let save = async |directory: &Path| {
            for id in &ids {
                // Copies would inherit the open sessions.
                Guest::forget(&home.login(id).access(None), cancel).await?;
            }
            self.templates.save(&ids, directory, context).await?;
            saved.write(directory)?;
            self.remove_machines().await
        };
        let os = home.os().map_err(MachineError::from)?;
        match Box::pin(os.ensure_template(key, events, cancel, save)).await {
            Ok(_) => Template::prune_swarms(os.cache(), home.now()).map_err(MachineError::from)?,
            Err(_) if cancel.is_cancelled() => return Err(ClusterError::Cancelled),
            Err(error) => {
                self.warn("cannot save the swarm as a template", &MachineError::from(error).into());
            }
        }
        Ok(true)
    }

    /// Returns the cluster to its state without machines, keys and swarm.
    async fn remove_machines(&self) -> Result<(), ClusterError> {
        let Self { cluster, driver, work, .. } = *self;
        let removed = cluster.record().machines.iter().map(|machine| async {
            driver.remove(&cluster.id(machine), work).await?;
            let files = cluster.files(&machine.name);
            Ok::<_, ClusterError>(skep_store::file::remove_dir_at_once(files.directory())?)
        });
        let removed = try_join_all(removed);
        self.all_or_none(async {
            removed.await?;
            Ok(cluster.record().save(cluster.home())?)
        })
        .await
    }

    /// Runs a change during which the swarm may lack managers. The next `up` treats an interruption like one of `down`:
    /// it replaces a swarm that has no quorum.
    async fn all_or_none<T>(
        &self,
        change: impl Future<Output = Result<T, ClusterError>>,
    ) -> Result<T, ClusterError> {
        let home = self.cluster.home();
        let record = self.cluster.record();
        unfinished::begin_down(home, &record.name, record.machines.len())?;
        let changed = change.await?;
        unfinished::begin_up(home, &record.name, false)?;
        Ok(changed)
    }

    fn warn(&self, what: &str, error: &ClusterError) {
        let reason = Reason::of(error);
        self.work
            .context
            .events
            .warn("", Reason { text: format!("{what}: {}", reason.text), ..reason });
    }
}

impl TemplateCopy<'_> {
    async fn create(&self, directory: &Path) -> Result<(), ClusterError> {
        let cluster = &self.cluster;
        let SwarmTemplate { templates, work, .. } = self.template;
        // First, so that the secrets are rotated after an interruption, too.
        cluster.record().save(cluster.home())?;
        let authority = cluster.home().authority()?;
        let copies = self.fit.copies.iter().map(|(name, node)| async {
            let plan = machine_plan(cluster, cluster.machine(name.as_str())?, &authority)?;
            Ok(templates.create_copy(&plan, &directory.join(node.name.as_str()), *work).await?)
        });
        join_all(copies).await.into_iter().collect()
    }

    /// Starts a copy, and returns whether it has resumed.
    pub(super) async fn start(&self, machine: &MachineRecord) -> Result<bool, ClusterError> {
        let context = self.template.work.context;
        let id = self.cluster.id(machine);
        let step = context.events.step(&machine.name, "creating from the swarm template");
        let resumed = step.end_with(self.template.templates.start_copy(&id, context).await)?;
        if !resumed {
            self.discard();
        }
        Ok(resumed)
    }

    /// Returns the nodes of the template that the cluster has no machine for.
    pub(super) fn dropped(&self) -> &[NodeId] {
        &self.fit.dropped
    }

    /// Waits until the swarm lists the copies with their own names. A node reports its name every 20 s, and as soon as
    /// the rotation of the CA reaches it.
    pub(super) async fn until_renamed(&self) -> Result<(), ClusterError> {
        let Context { events, cancel, timeout } = self.template.work.context;
        let names: Vec<_> = self.fit.renamed().map(|name| Expected::host(name.as_str())).collect();
        if names.is_empty() {
            return Ok(());
        }
        let step = events.step("", "renaming the nodes");
        step.end_with(
            self.cluster
                .wait_until_ready(&names, POLL_INTERVAL, deadline_after(timeout), cancel)
                .await,
        )
    }

    /// Removes a template that does not work. The next cluster of its shape replaces it.
    pub(super) fn discard(&self) {
        // It may have been removed because of another machine.
        let _ = skep_os::cache::remove(&self.cluster.home().layout().os(), &self.digest);
    }
}
