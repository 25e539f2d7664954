//! Treats the data of a service that is created, updated, scaled or rolled back by itself as a deployment would.

use std::collections::BTreeSet;

use serde_json::Value;
use skep_access::{Cluster, ClusterError, connect::nodes::SwarmAccess};
use skep_context::Context;
use skep_node::storage::is_own_service;
use skep_service::{
    Services,
    api::{Mode, Service, ServiceSpec},
    kept::{DataEdit, list_anonymous, list_kept, read_spec},
    pins::{has_pin, is_pinned, uses_volume},
    spec::image::with_tag,
    stack::{Project, StackService, Workflow},
    storage::{SAVED_LABEL, is_single_server, list_data, read_paths},
    writers::is_stopped,
};

use super::{
    Current, Deployment, ImagePull, Preparations, data::describe_downgrade, networks,
    pins::list_desired, restoration::check_earlier_image,
};
use crate::images::FoundImage;

/// Plans the changes of single services.
#[derive(Debug, Clone, Copy)]
pub struct ServicePlanner<'a> {
    pub cluster: &'a Cluster,
    /// The client of the change, which may have the credentials of a registry.
    pub client: &'a Services,
    pub context: Context<'a>,
}

/// What the change of a service needs for its data.
#[derive(Debug, Clone, Default)]
pub struct ServiceData {
    /// What the change adds to the service.
    pub edit: DataEdit,
    /// The adoptions and pins that precede the change, its losses and its confirmations.
    pub needs: Preparations,
    pub warnings: Vec<String>,
}

impl ServiceData {
    /// Returns whether a node must be prepared before the change.
    pub fn has_preparations(&self) -> bool {
        !self.needs.adoptions.is_empty() || !self.needs.pins.is_empty()
    }

    /// Runs the adoptions, and sets the pins.
    ///
    /// # Errors
    /// Those of the manager and of the nodes.
    pub async fn prepare(
        &self,
        access: &SwarmAccess,
        context: Context<'_>,
    ) -> Result<(), ClusterError> {
        for adoption in &self.needs.adoptions {
            adoption.run(access, context).await?;
        }
        for pin in &self.needs.pins {
            pin.run(access, context).await?;
        }
        Ok(())
    }
}

fn count_replicas(spec: &ServiceSpec) -> u64 {
    match spec.mode {
        Mode::Replicated { replicas } => replicas.unwrap_or(1),
        _ => 1,
    }
}

fn has_data(spec: &ServiceSpec) -> bool {
    list_data(spec).next().is_some() || list_anonymous(spec).next().is_some() || has_pin(spec)
}

impl ServicePlanner<'_> {
    /// Plans the change of a service from `before` to the JSON of a `ServiceSpec`. It may pull the new image.
    ///
    /// # Errors
    /// [`ClusterError::Guarded`] if the service could not reach its data, if a node that may have it is silent, or if a
    /// copy cannot isolate the service.
    pub async fn plan(
        &self,
        before: Option<&Service>,
        after: &Value,
    ) -> Result<ServiceData, ClusterError> {
        let old = before.map(|service| &service.spec);
        let new = read_spec(after);
        let cancel = self.context.cancel;
        if networks::is_isolated(self.cluster)
            && !is_own_service(&new)
            && !self.client.has_only_overlays(after, cancel).await?
        {
            return Err(networks::refuse_unisolable(&new.name));
        }
        let is_replaced = old.is_none_or(|old| old.task_template != new.task_template);
        let grows = old.is_some_and(|old| count_replicas(&new) > count_replicas(old));
        let stops =
            old.is_some_and(|old| is_single_server(old) && !is_stopped(old) && is_stopped(&new));
        let may_have_data = has_data(&new)
            || match old {
                Some(old) => {
                    has_data(old) || is_single_server(&new) || is_replaced && is_single_server(old)
                }
                None => is_single_server(&new) && self.may_declare_volumes(&new).await?,
            };
        if !may_have_data || !(is_replaced || grows || stops) {
            return Ok(ServiceData::default());
        }
        let access = SwarmAccess::connect(self.client.engine(), Some(self.cluster), cancel).await?;
        let data = Box::pin(self.plan_on(&access, old, after)).await?;
        match ImagePull::run_all(&data.needs.pulls, self.context).await? {
            true => Box::pin(self.plan_on(&access, old, after)).await,
            false => Ok(data),
        }
    }

    /// As [`plan`](Self::plan), for a rollback. The user must confirm an earlier image for data.
    ///
    /// # Errors
    /// As [`plan`](Self::plan); [`ClusterError::Guarded`] if no node can get that image.
    pub async fn plan_rollback(
        &self,
        before: &Service,
        after: &Value,
    ) -> Result<ServiceData, ClusterError> {
        let image = read_spec(after).task_template.container_spec.image;
        if image != before.spec.task_template.container_spec.image {
            let cancel = self.context.cancel;
            let access =
                SwarmAccess::connect(self.client.engine(), Some(self.cluster), cancel).await?;
            let role = format!("the previous image of {}", before.spec.name);
            Box::pin(check_earlier_image(&access, &image, &role, cancel)).await?;
        }
        let mut data = self.plan(Some(before), after).await?;
        let mut running = before.spec.clone();
        // An anonymous volume is data, too.
        if !data.needs.adoptions.is_empty() {
            let mut edited = after.clone();
            data.edit.apply(&mut edited);
            let mounts = edited["TaskTemplate"]["ContainerSpec"]["Mounts"].take();
            running.task_template.container_spec.rest.insert("Mounts".into(), mounts);
        }
        let question = describe_downgrade(&running, &image);
        data.needs.confirmations.extend(question.map(|text| (running.name, text)));
        // A version from before the pins must not lose them, even if no task is replaced.
        data.edit.pinned.extend(
            list_pinned(&before.spec).filter(|source| uses_volume(&read_spec(after), source)),
        );
        Ok(data)
    }

    /// Most images have no volume, which the manager can tell without the other nodes.
    async fn may_declare_volumes(&self, spec: &ServiceSpec) -> Result<bool, ClusterError> {
        let image = with_tag(&spec.task_template.container_spec.image);
        let found = FoundImage::find(self.client.engine(), &image, self.context.cancel).await?;
        Ok(!spec.name.is_empty() && found.is_none_or(|image| !image.volumes.is_empty()))
    }

    async fn plan_on(
        &self,
        access: &SwarmAccess,
        old: Option<&ServiceSpec>,
        after: &Value,
    ) -> Result<ServiceData, ClusterError> {
        let cancel = self.context.cancel;
        let (_observation, access) = &access.observe(&[]);
        let client = access.services();
        let (services, tasks) = tokio::try_join!(client.list(cancel), client.tasks(&[], cancel))?;
        let current = &Current::new(access, services, tasks);
        let asked = read_spec(after);
        let name = asked.name.clone();
        let image = asked.task_template.container_spec.image.clone();
        let mut project = Project {
            stack: String::new(),
            services: vec![StackService { name: name.clone(), image, spec: after.clone() }],
            networks: Vec::new(),
            secrets: Vec::new(),
            configs: Vec::new(),
            warnings: Vec::new(),
        };
        let mut deployment = Deployment::new(project.clone(), Workflow::default());
        deployment.is_single_service = true;
        current.planned.get_or_init(|| list_desired(&project, None));
        let mut needs = Preparations::default();
        let renewed = [name.clone()].into();
        let mut warnings =
            deployment.place_data(&mut project, current, &[], &renewed, &mut needs, cancel).await?;
        let desired = list_desired(&project, Some(current));
        let changed = [name.as_str()].into();
        warnings
            .extend(deployment.review_data(&changed, &desired, current, &mut needs, cancel).await?);
        if let Some(reason) = needs.unanswered.first() {
            return Err(ClusterError::refusal(
                reason,
                "run the command again, or restart that machine",
            ));
        }
        warnings.append(&mut needs.notes);
        let planned = read_spec(&project.services[0].spec);
        let [kept, was_kept] =
            [&planned, &asked].map(|spec| BTreeSet::from_iter(list_kept(spec).map(String::from)));
        let unmounted =
            old.into_iter().flat_map(list_pinned).filter(|source| !uses_volume(&planned, source));
        let saved = read_paths(&planned, SAVED_LABEL).into_iter().map(String::from).collect();
        let edit = DataEdit {
            released: &was_kept - &kept,
            kept,
            unpinned: unmounted.collect(),
            pinned: list_pinned(&planned).collect(),
            labels: vec![(SAVED_LABEL, saved)],
            allows_pause: planned.labels.contains_key(skep_node::backup::REPLACES_LABEL),
        };
        Ok(ServiceData { edit, needs, warnings })
    }
}

/// Returns the sources that a service mounts, and is pinned to.
fn list_pinned(spec: &ServiceSpec) -> impl Iterator<Item = String> {
    let sources = spec.task_template.container_spec.mounts().map(|mount| mount.source);
    sources.filter(|source| is_pinned(spec, source)).map(String::from)
}
