//! The change of one service, outside of a deployment.

use skep_access::ClusterError;
use skep_context::Context;
use skep_data::volumes::{DataGap, Inventory};
use skep_service::{
    Services,
    api::{Mode, Service},
    make::{Made, Resolve},
    routes::Route,
    schedule::{Run, is_scheduled},
    spec::{ServiceCreate, ServiceUpdate},
    stack::PUBLIC_LABEL,
};

/// The creation, update or rollback of a service.
#[derive(Debug, Clone)]
pub struct ServiceChange {
    pub(crate) client: Services,
    pub(crate) name: String,
    pub(crate) action: ServiceAction,
    /// The service afterwards; `None` if the engine is going to refuse the change, or if nothing depends on it.
    pub(crate) after: Option<Service>,
}

#[derive(Debug, Clone)]
pub(crate) enum ServiceAction {
    Create(Box<ServiceCreate>, Resolve),
    Update(Service, Box<ServiceUpdate>, Resolve),
    Scale(Service, u64),
    Restart(Service),
    RollBack(Service),
}

impl ServiceChange {
    /// Returns the name of the service, which is empty if the engine chooses it.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn describe(&self) -> String {
        let name = &self.name;
        match &self.action {
            ServiceAction::Create(..) => format!("+ create service {name}"),
            ServiceAction::Update(..) => format!("~ update service {name}"),
            ServiceAction::Scale(_, count) => format!("~ scale service {name} to {count}"),
            ServiceAction::Restart(_) => format!("~ restart service {name}"),
            ServiceAction::RollBack(_) => format!("~ roll back service {name}"),
        }
    }

    /// Returns whether new tasks replace the present ones; `None` if no new task could lack data.
    fn replaces_tasks(&self) -> Option<bool> {
        let after = &self.after.as_ref()?.spec;
        let has_mounts = after.task_template.container_spec.mounts().next().is_some();
        let adds_tasks = match &self.action {
            ServiceAction::Create(..) => true,
            ServiceAction::Restart(_) => return Some(true),
            ServiceAction::Scale(before, count) => {
                matches!(before.spec.mode, Mode::Replicated { replicas } if *count > replicas.unwrap_or(1))
            }
            ServiceAction::Update(before, ..) | ServiceAction::RollBack(before) => {
                let old = &before.spec.task_template;
                let new = &after.task_template;
                if old.container_spec != new.container_spec || old.force_update != new.force_update
                {
                    return Some(true);
                }
                old.placement != new.placement || before.spec.mode != after.mode
            }
        };
        (adds_tasks && has_mounts).then_some(false)
    }

    pub(crate) fn may_lack_data(&self) -> bool {
        self.replaces_tasks().is_some()
    }

    pub(crate) fn list_gaps(&self, inventory: &Inventory) -> Vec<DataGap> {
        let gaps = self.after.as_ref().zip(self.replaces_tasks());
        gaps.map(|(after, replaces)| inventory.list_gaps(after, replaces)).unwrap_or_default()
    }

    /// Returns the route before and after a rollback.
    pub(crate) fn compare_routes(&self) -> Option<[Option<Route>; 2]> {
        let ServiceAction::RollBack(before) = &self.action else { return None };
        Some([before, self.after.as_ref()?].map(Route::of_service))
    }

    /// Returns whether the service may publish other ports afterwards, or call others public.
    pub(crate) fn may_change_ports(&self) -> bool {
        let list_ports = |Service { spec, .. }: &Service| {
            let ports = spec.endpoint_spec.as_ref().map(|one| one.ports.clone());
            (ports.unwrap_or_default(), spec.labels.get(PUBLIC_LABEL).cloned())
        };
        let before = match &self.action {
            ServiceAction::Scale(..) | ServiceAction::Restart(_) => return false,
            ServiceAction::Create(..) => Default::default(),
            ServiceAction::Update(before, ..) | ServiceAction::RollBack(before) => {
                list_ports(before)
            }
        };
        self.after.as_ref().is_none_or(|after| list_ports(after) != before)
    }

    pub(crate) fn changes_route(&self) -> bool {
        self.compare_routes().is_some_and(|[before, after]| before != after)
    }

    pub(crate) async fn run(&self, context: Context<'_>) -> Result<Made, ClusterError> {
        let Self { client, action, .. } = self;
        let cancel = context.cancel;
        let made = match action {
            ServiceAction::Create(new, resolve) => client.create(new, *resolve, cancel).await?,
            ServiceAction::Update(service, update, resolve) => {
                client.update(service, update, *resolve, cancel).await?
            }
            ServiceAction::Scale(service, count) => {
                client.scale(&service.id, *count, cancel).await?
            }
            ServiceAction::Restart(job) if is_scheduled(&job.spec) => {
                if let Run::InProgress(_) = Box::pin(client.start_run(&job.id, cancel)).await? {
                    let text = format!("a run of {} is in progress", job.spec.name);
                    return Err(ClusterError::refusal(
                        text,
                        "wait for its end, or scale the job to 0 to stop it",
                    ));
                }
                Made { id: job.id.clone(), warnings: Vec::new() }
            }
            ServiceAction::Restart(service) => {
                let update = ServiceUpdate { force: true, ..ServiceUpdate::default() };
                client.update(service, &update, Resolve::Never, cancel).await?
            }
            ServiceAction::RollBack(service) => client.roll_back(&service.id, cancel).await?,
        };
        made.warnings.iter().for_each(|warning| context.events.warn("", warning.trim_end()));
        Ok(made)
    }
}
