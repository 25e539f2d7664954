//! Decides which services get the [automatic health check](skep_service::readiness), and which nodes lack its program.

use futures_util::future::{join_all, try_join_all};
use serde_json::Value;
use skep_access::{
    ClusterError,
    connect::nodes::{Silence, SwarmAccess},
};
use skep_engine::ApiVersion;
use skep_service::{
    api::Service,
    placement::evaluate_nodes,
    readiness::{UNCHECKED_LABEL, add_check, is_automatic, needs_program},
    routes::HEALTH_PATH_LABEL,
    spec::image::is_named,
    stack::{Project, StackService},
};
use skep_swarm::Node;
use tokio_util::sync::CancellationToken;

use super::{
    Current, Deployment, Preparations, defaults::Defaults, images::ImageChoice, pins::list_desired,
};
use crate::{
    images::FoundImage,
    node_program::{ProgramInstall, Purpose, inspect_nodes},
    proxy::request_routes,
};

impl Deployment {
    /// Returns whether a service has the check, or gets it unless its image has one.
    pub(super) fn may_check_health(&self) -> bool {
        self.project.services.iter().any(|one| self.wants_check(one) || needs_program(&one.spec))
    }

    fn wants_check(&self, service: &StackService) -> bool {
        self.gets_defaults()
            && service.find_served_route().is_some()
            && service.spec["TaskTemplate"]["ContainerSpec"]["Healthcheck"].is_null()
    }

    /// Adds the check and safe update settings to the services with a host name. Returns warnings.
    pub(super) async fn plan_health_checks(
        &self,
        project: &mut Project,
        current: &Current<'_>,
        choices: &[ImageChoice],
        defaults: &mut Defaults<'_>,
        needs: &mut Preparations,
        cancel: &CancellationToken,
    ) -> Result<Vec<String>, ClusterError> {
        for service in &mut project.services {
            if self.gets_defaults() && service.find_served_route().is_some() {
                self.order_updates(service, defaults);
            }
        }
        let mut warnings = Vec::new();
        if !self.may_check_health() {
            return Ok(warnings);
        }
        let access = current.access;
        let states = inspect_nodes(access, cancel).await?;
        let (foreign, silent): (Vec<_>, Vec<_>) =
            states.silent.iter().partition(|node| matches!(node.silence, Silence::Foreign));
        let mut unsupported = Vec::from_iter(foreign.iter().map(|node| &node.id));
        // Placements do not count here, because the pins of this deployment are not among the nodes' labels yet.
        let mut is_unavailable = false;
        for (node, state) in &states.answered {
            match state.processor {
                _ if state.works_for(Purpose::HealthCheck) => {}
                None => unsupported.push(&node.id),
                Some(_) => is_unavailable = self.lacks_program,
            }
        }
        let desired = list_desired(project, Some(current));
        let each = project.services.iter().map(|service| async move {
            let route = service.find_served_route().filter(|_| self.wants_check(service));
            let is_due =
                route.is_some() && !has_image_check(service, current, choices, cancel).await?;
            Ok::<_, ClusterError>(route.filter(|_| is_due))
        });
        let routes = try_join_all(Vec::from_iter(each)).await?;
        for (service, route) in project.services.iter_mut().zip(routes) {
            let is_meant = |spec: &Value| {
                is_automatic(&spec["TaskTemplate"]["ContainerSpec"]["Healthcheck"])
                    || spec["Labels"].get(UNCHECKED_LABEL).is_some()
            };
            let Some(route) = route.filter(|_| defaults.is_due(&service.name, is_meant)) else {
                continue;
            };
            let wanted = desired.iter().find(|one| one.spec.name == service.name);
            let mut nodes = access.nodes.iter().filter(|node| unsupported.contains(&&node.id));
            let running = current
                .find_service(&service.name)
                .map(|one| &one.spec.task_template.container_spec);
            // Removing the check would replace the tasks that have it.
            let has_check =
                running.and_then(|one| one.rest.get("Healthcheck")).is_some_and(is_automatic);
            // No node has the pins of this deployment yet, so any of them may get the service.
            let wanted = wanted
                .filter(|one| has_check || access.nodes.iter().any(|node| can_take(node, one)));
            match nodes.find(|node| wanted.is_none_or(|one| can_take(node, one))) {
                None if is_unavailable && !has_check => {
                    service.spec["Labels"][UNCHECKED_LABEL] = "true".into();
                }
                None if !has_check && answers_with_error(service, current, cancel).await? => {
                    warnings.push(format!(
                        "{} gets no automatic health check, because it answers with a server error already; give its \
                         `x-skep-https` a `health-path`",
                        service.name
                    ));
                }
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
            let install =
                ProgramInstall::plan(Purpose::HealthCheck, access, &states.answered, |_| true);
            needs.health_check = install.if_needed().filter(|_| !self.lacks_program);
        }
        Ok(warnings)
    }

    fn order_updates(&self, service: &mut StackService, defaults: &mut Defaults<'_>) {
        let written = service.spec["UpdateConfig"].clone();
        service.update_safely(self.options.rolls_back);
        let chosen = &service.spec["UpdateConfig"];
        let has_them = |spec: &Value| {
            let is_kept =
                |key| chosen[key] == written[key] || chosen[key] == spec["UpdateConfig"][key];
            ["Order", "FailureAction"].into_iter().all(is_kept)
        };
        if !defaults.is_due(&service.name, has_them) {
            service.spec["UpdateConfig"] = written;
        }
    }
}

/// Returns whether the running version of a service would fail the check, unless the user has chosen its path.
async fn answers_with_error(
    service: &StackService,
    current: &Current<'_>,
    cancel: &CancellationToken,
) -> Result<bool, ClusterError> {
    let has_path = service.spec["Labels"].get(HEALTH_PATH_LABEL).is_some();
    let Some(running) = current.find_service(&service.name).filter(|_| !has_path) else {
        return Ok(false);
    };
    let answers = Box::pin(request_routes(current.access, std::slice::from_ref(running), cancel));
    Ok(answers.await?.iter().any(|one| one.find_failing_service().is_some()))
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
    let each =
        current.access.reached.iter().map(|node| FoundImage::find(&node.engine, name, cancel));
    let mut found = join_all(Vec::from_iter(each)).await.into_iter().filter_map(Result::transpose);
    Ok(found.next().transpose()?.is_some_and(|image| image.has_health_check))
}
