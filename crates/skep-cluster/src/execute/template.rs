//! Swarm templates: a new cluster starts as a copy of a saved, empty swarm of the same shape.
//!
//! ```text
//!  first cluster of a shape:  machines start and join ─► saved ─► removed ─┐
//!  later ones:                                                             ├─► copied ─► resumed ─► CA rotated
//!  larger ones:               their first machines; the others join ───────┘
//! ```
//!
//! The first cluster is a copy too, so that no cluster has the keys that remain in a template.

use std::{collections::BTreeMap, path::Path};

use futures_util::future::{join_all, try_join_all};
use serde::{Deserialize, Serialize};
use skep_context::Context;
use skep_guest::Guest;
use skep_machine::{MachineError, Provider, Work, roles::SwarmTemplates, subnet::overlay_pools};
use skep_model::{MachineName, Reason, Role};
use skep_os::{Template, TemplateKey};
use skep_store::{Damage, StoreError};
use skep_swarm::NodeId;

use crate::{
    Cluster, ClusterError, ClusterRecord, ClusterSpec, MachineRecord, machines::provision::plan,
    recovery::unfinished, spec::file::InitialSettings, state::swarms::list,
};

/// The sizes of swarms that are saved. A single machine gains little, and each machine takes disk space.
const SMALLEST: usize = 2;
const LARGEST: usize = 5;

const MEMBERS: &str = "swarm.json";
const SCHEMA: u64 = 1;

/// `swarm.json`: the IDs of a template's swarm and nodes.
#[derive(Debug, Serialize, Deserialize)]
struct Members {
    schema: u64,
    swarm: Option<String>,
    nodes: BTreeMap<MachineName, NodeId>,
}

/// The template of a new cluster, or of its first machines.
pub(super) struct SwarmTemplate<'a> {
    /// The cluster before it has a swarm.
    cluster: &'a Cluster,
    driver: &'a dyn Provider,
    templates: &'a dyn SwarmTemplates,
    key: TemplateKey,
    work: Work<'a>,
}

impl<'a> SwarmTemplate<'a> {
    /// Selects the template for a cluster without machines: its own, which may not exist yet, or for a large cluster
    /// the largest one that exists.
    pub(super) async fn select(
        cluster: &'a Cluster,
        spec: &ClusterSpec,
        driver: &'a dyn Provider,
        work: Work<'a>,
    ) -> Result<Option<Self>, ClusterError> {
        let (home, record) = (cluster.home(), cluster.record());
        let Some(templates) = driver.swarm_templates() else { return Ok(None) };
        let is_new = |machine: &MachineRecord| machine.role.is_some() && machine.node.is_none();
        let count = record.machines.len();
        if count < SMALLEST
            || record.registry.is_some()
            || !record.machines.iter().all(is_new)
            || !driver.disks(&record.name).await?.is_empty()
        {
            return Ok(None);
        }
        let (authority, mut sources) = (home.authority()?, Vec::new());
        for machine in record.machines.iter().take(LARGEST) {
            let plan = plan(cluster, machine, &authority)?;
            let Some(source) = templates.template_of(&plan, work.context).await? else {
                return Ok(None);
            };
            sources.push(source);
        }
        let mut settings = spec.swarm.initial();
        settings.pools = overlay_pools(&home.settings().host_root, &settings.pools).0;
        let cache = home.layout().os();
        Template::prune_swarms(&cache, home.now()).map_err(MachineError::from)?;
        let exists =
            |key: &TemplateKey| matches!(Template::find(&cache, key.digest()), Ok(Some(_)));
        let sizes = (SMALLEST..=sources.len()).rev();
        let mut keys = sizes.filter_map(|size| key(record, &settings, &sources[..size]));
        let key = keys.find(|key| count <= LARGEST || exists(key));
        Ok(key.map(|key| Self { cluster, driver, templates, key, work }))
    }

    /// Creates suspended copies of the template's machines, and returns the cluster with their nodes on record. `None`
    /// if the template does not exist or cannot be copied.
    pub(super) async fn copy(&self) -> Result<Option<Cluster>, ClusterError> {
        let home = self.cluster.home();
        let found = Template::use_swarm(&home.layout().os(), &self.key, home.now());
        let Ok(Some(directory)) = found else { return Ok(None) };
        match self.all_or_none(self.copy_from(&directory)).await {
            Ok(record) => Ok(Some(Cluster::new(home, record))),
            Err(error) if error.is_cancelled() => Err(error),
            Err(error) => {
                self.warn("cannot use the swarm template", &error);
                self.discard();
                self.remove_machines().await.map(|()| None)
            }
        }
    }

    async fn copy_from(&self, directory: &Path) -> Result<ClusterRecord, ClusterError> {
        let Self { cluster, templates, work, .. } = *self;
        let path = directory.join(MEMBERS);
        let members = skep_store::read_json::<Members>(&path, SCHEMA)?;
        let Members { swarm, mut nodes, .. } =
            members.ok_or(StoreError::Damaged { path, reason: Damage::Gone })?;
        let mut record = ClusterRecord { swarm, shares_secrets: true, ..cluster.record().clone() };
        for machine in &mut record.machines {
            machine.node = nodes.remove(&machine.name);
        }
        // First, so that the secrets are rotated after an interruption, too.
        record.save(cluster.home())?;
        let authority = cluster.home().authority()?;
        let copies = record.machines.iter().filter(|machine| machine.node.is_some());
        let copies = copies.map(|machine| async {
            Ok(templates.create_copy(&plan(cluster, machine, &authority)?, directory, work).await?)
        });
        join_all(copies).await.into_iter().collect::<Result<(), ClusterError>>()?;
        Ok(record)
    }

    /// Starts a copy, and returns whether it has resumed.
    pub(super) async fn start(&self, machine: &MachineRecord) -> Result<bool, ClusterError> {
        let context = self.work.context;
        let step = context.events.step(&machine.name, "creating from the swarm template");
        let resumed =
            step.end_with(self.templates.start_copy(&self.cluster.id(machine), context).await)?;
        if !resumed {
            self.discard();
        }
        Ok(resumed)
    }

    /// Turns the running machines of a new swarm into the template. Afterwards they are removed; if that fails, which
    /// is only a warning, they may also be suspended or running.
    pub(super) async fn save(&self, swarm: &ClusterRecord) -> Result<(), ClusterError> {
        let (home, context) = (self.cluster.home(), self.work.context);
        let Context { events, cancel, .. } = context;
        if swarm.machines.len() > LARGEST {
            return Ok(());
        }
        let ids: Vec<_> = swarm.machines.iter().map(|machine| self.cluster.id(machine)).collect();
        let nodes =
            swarm.machines.iter().filter_map(|one| Some((one.name.clone(), one.node.clone()?)));
        let members =
            Members { schema: SCHEMA, swarm: swarm.swarm.clone(), nodes: nodes.collect() };
        let save = async |directory: &Path| {
            for id in &ids {
                // Copies would inherit the open sessions.
                Guest::forget(&home.login(id).access(None), cancel).await?;
            }
            self.templates.save(&ids, directory, context).await?;
            skep_store::write_json(&directory.join(MEMBERS), &members)?;
            self.remove_machines().await
        };
        let os = home.os().map_err(MachineError::from)?;
        match Box::pin(os.ensure_template(&self.key, events, cancel, save)).await {
            Ok(_) => Template::prune_swarms(os.cache(), home.now()).map_err(MachineError::from)?,
            Err(_) if cancel.is_cancelled() => return Err(ClusterError::Cancelled),
            Err(error) => {
                self.warn("cannot save the swarm as a template", &MachineError::from(error).into());
            }
        }
        Ok(())
    }

    /// Removes a template that does not work. The next cluster of its shape replaces it.
    pub(super) fn discard(&self) {
        // It may have been removed because of another machine.
        let _ = skep_os::cache::remove(&self.cluster.home().layout().os(), self.key.digest());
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
        let (home, record) = (self.cluster.home(), self.cluster.record());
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

/// Returns the key for the first machines of a cluster, which start from `sources` by themselves. `None` if no manager
/// is among them.
fn key(
    record: &ClusterRecord,
    settings: &InitialSettings,
    sources: &[Template],
) -> Option<TemplateKey> {
    let machines = record.machines.get(..sources.len())?;
    machines.iter().find(|machine| machine.role == Some(Role::Manager))?;
    let subnet = record.subnet?;
    let node =
        |one: &MachineRecord| format!("{} {:?} {:?}", one.name, one.role, record.address(one));
    let parts: Vec<_> =
        machines.iter().map(node).chain([format!("{subnet} {settings:?}")]).collect();
    let names: Vec<_> = machines.iter().map(|machine| machine.name.clone()).collect();
    TemplateKey::of_swarm(sources, format!("swarm of {}", list(&names)), &parts)
}
