//! What the stacks of the scheduler, the backups and the alerts need on the nodes, and what any stack does without the node program.

use std::collections::BTreeSet;

use skep_access::{
    ClusterError, Home,
    connect::nodes::{NodeEngine, Silence},
};
use skep_node::{EMPTY_IMAGE, alerts::ALERTS_STACK, backup::BACKUP_STACK};
use skep_service::{
    api::{Availability, Node, NodeRole},
    schedule::SCHEDULER_STACK,
    stack::{LocalImage, Project},
};
use tokio_util::sync::CancellationToken;

use super::{Current, Deployment, Preparations};
use crate::node_program::{
    Processor, ProgramInstall, Purpose, inspect_nodes, needs_build,
    stacks::{binds_program, runs_program},
};

impl Deployment {
    /// Returns `None` for the stack of a user.
    pub(super) fn find_own_purpose(&self) -> Option<Purpose> {
        let has_program = self.project.services.iter().any(|one| runs_program(&one.spec));
        match &*self.project.stack {
            SCHEDULER_STACK if has_program => Some(Purpose::Scheduler),
            BACKUP_STACK if has_program => Some(Purpose::Backups),
            ALERTS_STACK if has_program => Some(Purpose::Alerts),
            _ => None,
        }
    }

    /// The scheduler needs the program on the managers, and the other stacks on all nodes.
    pub(super) async fn plan_own_stack(
        &self,
        project: &mut Project,
        current: &Current<'_>,
        needs: &mut Preparations,
        cancel: &CancellationToken,
    ) -> Result<(), ClusterError> {
        let Some(purpose) = self.find_own_purpose().filter(|_| !self.lacks_program) else {
            return Ok(());
        };
        let access = current.access;
        let found = inspect_nodes(access, cancel).await?;
        let mut needed = Vec::from_iter(&access.nodes);
        needed.retain(|node| purpose != Purpose::Scheduler || node.role == NodeRole::Manager);
        let is_needed = |node: &NodeEngine| needed.iter().any(|one| one.id == node.id);
        let mut install = ProgramInstall::plan(purpose, access, &found.answered, is_needed);

        let foreign = found.silent.iter().filter(|node| matches!(node.silence, Silence::Foreign));
        let unsupported = found.answered.iter().filter(|(_, one)| one.processor.is_none());
        let unsupported = BTreeSet::from_iter(
            foreign.map(|node| &node.id).chain(unsupported.map(|(node, _)| &node.id)),
        );
        let (unsupported, supported): (Vec<&Node>, Vec<_>) = needed
            .into_iter()
            .filter(|node| node.availability != Availability::Drain)
            .partition(|node| unsupported.contains(&node.id));
        if purpose != Purpose::Backups && !supported.is_empty() {
            // One scheduler is enough, and the other watchers see most of a node without one.
            let placement = &mut project.services[0].spec["TaskTemplate"]["Placement"];
            let mut constraints = placement["Constraints"].as_array().cloned().unwrap_or_default();
            constraints
                .extend(unsupported.iter().map(|node| format!("node.id!={}", node.id).into()));
            if !constraints.is_empty() {
                placement["Constraints"] = constraints.into();
            }
        } else {
            install.unsupported = unsupported.iter().map(|node| node.called().into()).collect();
        }
        install.is_upkeep =
            current.runs_scripts(project) || install.is_upkeep && install.unsupported.is_empty();
        needs.health_check = install.if_needed();
        Ok(())
    }

    /// Adds the builds of the node program for the `processors` of hosts that are not nodes yet.
    #[doc(hidden)]
    pub fn announce_builds(
        &self,
        needs: &mut Preparations,
        processors: &BTreeSet<String>,
        home: &Home,
    ) {
        let Some(purpose) = self.find_purpose() else { return };
        let processors = processors.iter().filter_map(|name| Processor::parse(name));
        for processor in processors.filter(|one| needs_build(*one, home)) {
            let install =
                needs.health_check.get_or_insert_with(|| ProgramInstall::for_new_cluster(purpose));
            install.builds.insert(processor);
            install.is_upkeep = false;
        }
    }

    /// Returns the deployment that replaces this one if some nodes cannot get the program of its `install`. Running
    /// tasks stay: services get no new health check, and skep's own stacks stay as they are.
    #[doc(hidden)]
    #[must_use]
    pub fn without_program(&self, install: &ProgramInstall) -> Self {
        match install.purpose {
            Purpose::HealthCheck => Self { lacks_program: true, ..self.clone() },
            // The job does not run at once, and then reports each node that lacks the program.
            Purpose::Backups if !install.is_upkeep => Self { lacks_program: true, ..self.clone() },
            _ => Self { outlook: self.outlook.clone(), ..self.to_draft_of(&BTreeSet::new()) },
        }
    }
}

impl Current<'_> {
    /// Returns whether the swarm has one of skep's own stacks with the scripts of an earlier release.
    fn runs_scripts(&self, project: &Project) -> bool {
        let wanted = project.services.iter().filter(|one| runs_program(&one.spec));
        wanted.filter_map(|one| self.find_service(&one.name)).any(|service| !binds_program(service))
    }
}

/// Each node has its own copy of the scheduler's image, so no registry is asked, and the image is not sent.
pub(super) fn list_empty_images(project: &Project) -> impl Iterator<Item = (String, LocalImage)> {
    let services = project.services.iter().filter(|one| one.image == EMPTY_IMAGE);
    services.map(|one| {
        (one.name.clone(), LocalImage::Built { name: EMPTY_IMAGE.into(), previous: None })
    })
}
