//! Lists unhealthy services with the reasons. To wait for services, use [`crate::converge`].

use std::{
    collections::{HashMap, HashSet},
    fmt,
    time::SystemTime,
};

use jiff::{SignedDuration, Timestamp};
use skep_node::judge::crash::find_crash_loop;
use tokio_util::sync::CancellationToken;

use crate::{
    Services,
    api::{Id, Node, Service, Task, TaskState, UpdateState},
    cause::Cause,
    converge::{Picture, RolloutState, Slot, is_refused, judge, monitor_window},
    error::ServiceError,
    job_labels::is_one_off,
    list::PRESENT,
};

type ServiceTasks = (Service, Vec<Task>);

/// An unhealthy service.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Unhealthy {
    pub service: Service,
    pub trouble: Trouble,
}

/// The problem of a service. The text continues after the service's name.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Trouble {
    /// The update is paused, with the engine's message.
    UpdatePaused(String),
    /// The rollback is paused, with the engine's message.
    RollbackPaused(String),
    /// An update or rollback is in progress.
    Updating,
    /// Too few tasks run; for a job, too few have completed.
    Lacking { good: u64, wanted: u64 },
    /// All tasks run, but one has just replaced a failed task.
    Restarted,
    /// Tasks of a server have exited with 0, and their restart policy does not replace them.
    Ended { running: u64, wanted: u64 },
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, said) = match self {
            Trouble::UpdatePaused(said) => ("update", said),
            Trouble::RollbackPaused(said) => ("rollback", said),
            Trouble::Updating => return f.write_str("its update is in progress"),
            Trouble::Lacking { good, wanted } => {
                return write!(f, "{good} out of {wanted} tasks");
            }
            Trouble::Ended { running, wanted } => {
                return write!(
                    f,
                    "{running} out of {wanted} tasks; the others have ended and are not restarted"
                );
            }
            Trouble::Restarted => return f.write_str("a task has failed and was just restarted"),
        };
        write!(f, "its {what} is paused")?;
        if said.is_empty() { Ok(()) } else { write!(f, ": {said}") }
    }
}

impl Trouble {
    /// Whether a service's update or rollback is paused, from the service's own data.
    pub fn paused(service: &Service) -> Option<Self> {
        let update = service.update_status.as_ref()?;
        match update.state {
            UpdateState::Paused => Some(Self::UpdatePaused(update.message.clone())),
            UpdateState::RollbackPaused => Some(Self::RollbackPaused(update.message.clone())),
            _ => None,
        }
    }

    fn of(service: &Service, tasks: &[Task], nodes: &[Node], now: Timestamp) -> Option<Self> {
        let picture = judge(service, tasks, nodes);
        let stopped = picture.stopped_servers(service).count() as u64;
        match picture.verdict {
            RolloutState::Paused => Self::paused(service),
            RolloutState::Going if is_updating(service) => Some(Self::Updating),
            RolloutState::Going => {
                Some(Self::Lacking { good: picture.good, wanted: picture.wanted })
            }
            _ if stopped > 0 => Some(Self::Ended {
                running: picture.good.saturating_sub(stopped),
                wanted: picture.wanted,
            }),
            RolloutState::Stable | RolloutState::Done | RolloutState::RolledBack => {
                is_unsettled(service, &picture, tasks, now).then_some(Self::Restarted)
            }
        }
    }
}

fn is_updating(service: &Service) -> bool {
    let update = service.update_status.as_ref().map(|update| &update.state);
    matches!(update, Some(UpdateState::Updating | UpdateState::RollbackStarted))
}

/// Whether a task has replaced a failed one within the monitor window. Services whose tasks keep
/// failing look healthy between two failures.
fn is_unsettled(service: &Service, picture: &Picture<'_>, tasks: &[Task], now: Timestamp) -> bool {
    let has_failed = |task: &&Task| task.status.state == TaskState::Failed;
    let failed: HashSet<Slot> =
        tasks.iter().filter(has_failed).map(|task| Slot::of(service, task)).collect();
    let window = SignedDuration::try_from(monitor_window(service)).unwrap_or(SignedDuration::MAX);
    let is_new = |task: &Task| {
        task.status.state == TaskState::Running
            && task.status.timestamp.is_some_and(|since| now.duration_since(since) < window)
    };
    picture.slots.iter().any(|(slot, task)| is_new(task) && failed.contains(slot))
}

impl Services {
    /// The currently unhealthy services, in the engine's order. `is_meant` selects the services to
    /// check; `now` is the time.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn unhealthy(
        &self,
        is_meant: impl Fn(&Service) -> bool,
        now: SystemTime,
        cancel: &CancellationToken,
    ) -> Result<Vec<Unhealthy>, ServiceError> {
        let now = Timestamp::try_from(now).unwrap_or(Timestamp::MAX);
        let (services, nodes) = self.list_with_tasks(is_meant, cancel).await?;
        let check = |(service, tasks): (Service, Vec<Task>)| {
            let trouble = Trouble::of(&service, &tasks, &nodes, now)?;
            Some(Unhealthy { service, trouble })
        };
        Ok(services.into_iter().filter_map(check).collect())
    }

    /// Returns the names of the services with a replica that fails again and again.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    #[doc(hidden)]
    pub async fn list_crash_loops(
        &self,
        now: SystemTime,
        cancel: &CancellationToken,
    ) -> Result<Vec<String>, ServiceError> {
        let now = Timestamp::try_from(now).unwrap_or(Timestamp::MAX);
        let mut services = self.list_with_tasks(|_| true, cancel).await?.0;
        services.retain(|(service, tasks)| find_crash_loop(service, tasks, now).is_some());
        Ok(services.into_iter().map(|(service, _)| service.spec.name).collect())
    }

    /// Returns the selected services with the tasks of their current specifications, and all nodes.
    async fn list_with_tasks(
        &self,
        is_meant: impl Fn(&Service) -> bool,
        cancel: &CancellationToken,
    ) -> Result<(Vec<ServiceTasks>, Vec<Node>), ServiceError> {
        let mut services = self.list(cancel).await?;
        // A temporary service lacks its task while it starts, and its creator reports its failure.
        services.retain(|service| is_meant(service) && !is_one_off(&service.spec));
        if services.is_empty() {
            return Ok(Default::default());
        }
        let own = services.iter().map(|service| ("service", service.id.as_str()));
        let filters: Vec<_> = own.chain([PRESENT]).collect();
        let (tasks, nodes) = tokio::try_join!(self.tasks(&filters, cancel), self.nodes(cancel))?;
        let mut tasks_of: HashMap<Id, Vec<Task>> = HashMap::new();
        for task in tasks {
            tasks_of.entry(task.service_id.clone()).or_default().push(task);
        }
        let add_tasks = |service: Service| {
            let tasks = tasks_of.remove(&service.id).unwrap_or_default();
            (service, tasks)
        };
        Ok((services.into_iter().map(add_tasks).collect(), nodes))
    }

    /// The most informative task of an unhealthy service.
    ///
    /// # Errors
    /// [`ServiceError::Engine`].
    pub async fn cause_of(
        &self,
        unhealthy: &Unhealthy,
        cancel: &CancellationToken,
    ) -> Result<Option<Cause>, ServiceError> {
        let service = &unhealthy.service;
        let own = [("service", service.id.as_str())];
        let (tasks, nodes) = tokio::try_join!(self.tasks(&own, cancel), self.nodes(cancel))?;
        // A task without a node is more informative than older tasks.
        let waits =
            tasks.iter().any(|task| is_refused(task) && task.desired_state <= TaskState::Running);
        self.find_cause(service, &tasks, &nodes, |_| !waits, cancel).await
    }
}

#[cfg(test)]
mod tests;
