//! The change of one service, outside of a deployment.

use serde_json::Value;
use skep_access::ClusterError;
use skep_context::Context;
use skep_data::volumes::Adoption;
use skep_deploy::deployment::{ServiceData, VolumePin};
use skep_service::{
    Services,
    api::Service,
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
    pub(crate) data: ServiceData,
}

#[derive(Debug, Clone)]
pub(crate) enum ServiceAction {
    Create(Box<ServiceCreate>, Resolve),
    Update(Service, Box<ServiceUpdate>, Resolve),
    Scale(Service, u64),
    Restart(Service),
    /// With a specification, the previous version is restored by an update, because it lacks mounts or pins.
    RollBack(Service, Option<Value>),
}

impl ServiceChange {
    /// Returns the name of the service, which is empty if the engine chooses it.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns its lines in a plan, with their consequences.
    pub(crate) fn list_steps(&self) -> Vec<(String, &'static str)> {
        let adoptions = self.data.needs.adoptions.iter().map(Adoption::describe);
        let pins = self.data.needs.pins.iter().map(VolumePin::describe);
        adoptions.chain(pins).chain([(self.describe(), "")]).collect()
    }

    pub(crate) fn describe(&self) -> String {
        let name = &self.name;
        match &self.action {
            ServiceAction::Create(..) => format!("+ create service {name}"),
            ServiceAction::Update(..) => format!("~ update service {name}"),
            ServiceAction::Scale(_, count) => format!("~ scale service {name} to {count}"),
            ServiceAction::Restart(_) => format!("~ restart service {name}"),
            ServiceAction::RollBack(..) => format!("~ roll back service {name}"),
        }
    }

    /// Returns the route before and after a rollback.
    pub(crate) fn compare_routes(&self) -> Option<[Option<Route>; 2]> {
        let ServiceAction::RollBack(before, _) = &self.action else { return None };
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
            ServiceAction::Update(before, ..) | ServiceAction::RollBack(before, _) => {
                list_ports(before)
            }
        };
        self.after.as_ref().is_none_or(|after| list_ports(after) != before)
    }

    pub(crate) fn changes_route(&self) -> bool {
        self.compare_routes().is_some_and(|[before, after]| before != after)
    }

    pub(crate) async fn run(&self, context: Context<'_>) -> Result<Made, ClusterError> {
        let Self { client, action, data, .. } = self;
        let client = client.clone().with_data_edit(data.edit.clone());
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
            ServiceAction::RollBack(service, None) => {
                self.client.roll_back(&service.id, cancel).await?
            }
            ServiceAction::RollBack(service, Some(spec)) => {
                client.replace_spec(&service.id, spec, cancel).await?
            }
        };
        made.warnings.iter().for_each(|warning| context.events.warn("", warning.trim_end()));
        Ok(made)
    }
}
