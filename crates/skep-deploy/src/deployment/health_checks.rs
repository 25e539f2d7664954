//! Decides which services get the [automatic health check](skep_service::readiness), and which nodes lack its program.

use skep_access::{
    ClusterError,
    connect::nodes::{Silence, SwarmAccess},
};
use skep_engine::ApiVersion;
use skep_service::{
    api::Service,
    placement::evaluate_nodes,
    readiness::{add_check, is_automatic, needs_program},
    spec::image::is_named,
    stack::{Project, StackService},
};
use skep_swarm::Node;
use tokio_util::sync::CancellationToken;

use super::{Current, Deployment, Preparations, images::ImageChoice, pins::list_desired};
use crate::{
    health_program::{HealthCheckInstall, ProgramState, inspect_program},
    images::FoundImage,
};

impl Deployment {
    /// Returns whether a service has the check, or gets it unless its image has one.
    pub(super) fn may_check_health(&self) -> bool {
        self.project.services.iter().any(|one| self.wants_check(one) || needs_program(&one.spec))
    }

    fn wants_check(&self, service: &StackService) -> bool {
        self.options.has_safeguards
            && service.find_served_route().is_some()
            && service.spec["TaskTemplate"]["ContainerSpec"]["Healthcheck"].is_null()
    }

    /// Adds the check and safe update settings to the services with a host name. Returns warnings.
    pub(super) async fn plan_health_checks(
        &self,
        project: &mut Project,
        current: &Current<'_>,
        choices: &[ImageChoice],
        needs: &mut Preparations,
        cancel: &CancellationToken,
    ) -> Result<Vec<String>, ClusterError> {
        for service in &mut project.services {
            if self.options.has_safeguards && service.find_served_route().is_some() {
                service.update_safely(self.options.rolls_back);
            }
        }
        let mut warnings = Vec::new();
        if !self.may_check_health() {
            return Ok(warnings);
        }
        let access = current.access;
        let states = access.ask_nodes(cancel, |node| async move {
            match access.log_in(node, cancel).await {
                Err(ClusterError::NoLogin { .. }) => Ok(ProgramState::Unsupported),
                guest => inspect_program(&guest?, cancel).await,
            }
        });
        let states = states.await?;
        let (foreign, silent): (Vec<_>, Vec<_>) =
            states.silent.iter().partition(|node| matches!(node.silence, Silence::Foreign));
        let mut unsupported = Vec::from_iter(foreign.iter().map(|node| &node.id));
        let mut lacking = Vec::new();
        for (node, state) in &states.answered {
            match state {
                ProgramState::Installed => {}
                ProgramState::Missing { .. } => lacking.push((*node).clone()),
                ProgramState::Unsupported => unsupported.push(&node.id),
            }
        }
        let desired = list_desired(project, Some(current));
        for service in &mut project.services {
            let route = service.find_served_route().filter(|_| self.wants_check(service));
            let Some(route) = route else { continue };
            if has_image_check(service, current, choices, cancel).await? {
                continue;
            }
            let wanted = desired.iter().find(|one| one.spec.name == service.name);
            let obstacle = access.nodes.iter().find(|node| {
                unsupported.contains(&&node.id) && wanted.is_none_or(|one| can_take(node, one))
            });
            match obstacle {
                None => add_check(&mut service.spec, &route, has_start_interval(access)),
                Some(node) => warnings.push(format!(
                    "{} gets no automatic health check, because skep cannot install one on node {}; give the service a `healthcheck`",
                    service.name,
                    node.called()
                )),
            }
        }
        if project.services.iter().any(|one| needs_program(&one.spec)) {
            // A node that lacks the program rejects the new tasks, so it cannot let a broken version in.
            let unknown = silent.iter().filter(|node| matches!(node.silence, Silence::Failed(_)));
            warnings
                .extend(unknown.map(|node| format!("cannot look for the health check: {node}")));
            needs.health_check =
                (!lacking.is_empty()).then_some(HealthCheckInstall { to: lacking });
        }
        Ok(warnings)
    }
}

fn can_take(node: &Node, service: &Service) -> bool {
    let sites = evaluate_nodes(service, std::slice::from_ref(node), &[]);
    sites.iter().all(|site| site.obstacles.is_empty())
}

fn has_start_interval(access: &SwarmAccess) -> bool {
    let major = |node: &Node| node.engine_version.split('.').next()?.parse::<u32>().ok();
    access.manager.api_version() >= ApiVersion { major: 1, minor: 44 }
        && access.nodes.iter().filter_map(major).all(|major| major >= 25)
}

/// Returns whether the image of a service is known to have a `HEALTHCHECK`. No engine tells that of an image that is only
/// in a registry. A service keeps the automatic check while it runs such an image, so that a pull changes no plan.
async fn has_image_check(
    service: &StackService,
    current: &Current<'_>,
    choices: &[ImageChoice],
    cancel: &CancellationToken,
) -> Result<bool, ClusterError> {
    let choice = choices.iter().find(|choice| choice.service == service.name);
    if let Some(image) = choice.and_then(|choice| choice.image.as_ref()) {
        return Ok(image.has_health_check);
    }
    // A preview expects the next build to be like the last one.
    let is_unbuilt = choice.is_some_and(|choice| choice.to_processor().is_some());
    let running =
        current.find_service(&service.name).map(|one| &one.spec.task_template.container_spec);
    let running = running.filter(|one| is_unbuilt || is_named(&one.image, &service.image));
    if running.and_then(|one| one.rest.get("Healthcheck")).is_some_and(is_automatic) {
        return Ok(false);
    }
    let name = running.map_or(&service.image, |one| &one.image);
    for node in &current.access.reached {
        if let Some(image) = FoundImage::find(&node.engine, name, cancel).await? {
            return Ok(image.has_health_check);
        }
    }
    Ok(false)
}
