//! One cluster, and access to its machines, swarm and services.

use std::path::Path;

use skep_cluster::{
    Cluster, ClusterError, ClusterSpec, change,
    connect::{
        answers::{self, Scope},
        nodes::SwarmAccess,
    },
    deployment::Deployment,
    execute, images,
    machines::power::Power,
    plan::{MachineAction, Plan, plan},
    state::status::{Status, status},
};
use skep_context::Context;
use skep_engine::Engine;
use skep_guest::Guest;
use skep_model::{ClusterName, Events};
use skep_service::{
    Services,
    stack::{ComposeFile, LoadOptions, Project, ResolveImage},
};
use skep_swarm::Swarm;
use tokio_util::sync::CancellationToken;

use crate::{Skep, environment};

/// One cluster. Clones refer to the same one.
#[derive(Debug, Clone)]
pub struct ClusterHandle {
    skep: Skep,
    name: ClusterName,
}

impl ClusterHandle {
    pub(crate) fn named(skep: &Skep, name: &str) -> Result<Self, ClusterError> {
        match name.parse() {
            Ok(name) => Ok(Self { skep: skep.clone(), name }),
            Err(error) => {
                let error: skep_model::NameError = error;
                Err(ClusterError::Request { reason: error.to_string().into() })
            }
        }
    }

    /// The same cluster for work that must finish after the context was cancelled.
    pub(crate) fn uncancelled(&self) -> Self {
        let skep = self.skep.clone().with_cancel(CancellationToken::new());
        Self { skep, ..self.clone() }
    }

    /// Its name.
    pub fn name(&self) -> &ClusterName {
        &self.name
    }

    /// The context, for functions of the other crates.
    pub fn context(&self) -> Context<'_> {
        self.skep.context()
    }

    /// Its current record, for functions of [`skep_cluster`].
    ///
    /// # Errors
    /// [`ClusterError::NoCluster`], [`ClusterError::Store`].
    pub fn open(&self) -> Result<Cluster, ClusterError> {
        Cluster::open(self.skep.home(), &self.name)
    }

    /// Changes the cluster to what `spec` says.
    ///
    /// # Errors
    /// As [`execute::up`].
    pub async fn up(&self, spec: impl Into<ClusterSpec>) -> Result<(), ClusterError> {
        execute::up(self.skep.home(), &self.name, spec, self.context()).await.map(drop)
    }

    /// The steps that [`ClusterHandle::up`] would take.
    ///
    /// # Errors
    /// As [`plan`].
    pub async fn plan(&self, spec: impl Into<ClusterSpec>) -> Result<Plan, ClusterError> {
        plan(self.skep.home(), &self.name, spec, self.context()).await
    }

    /// The state of its machines and their nodes.
    ///
    /// # Errors
    /// As [`status`].
    pub async fn status(&self) -> Result<Status, ClusterError> {
        status(&self.open()?, self.context().cancel).await
    }

    /// The engine of a manager that responds.
    ///
    /// # Errors
    /// [`ClusterError::NoManager`].
    pub async fn manager(&self) -> Result<Engine, ClusterError> {
        Ok(self.open()?.manager(self.context().cancel).await?.0)
    }

    /// The swarm, through a manager that responds. Its changes are direct: they take no lock, and pass no guard.
    ///
    /// # Errors
    /// [`ClusterError::NoManager`].
    pub async fn swarm(&self) -> Result<Swarm, ClusterError> {
        Ok(Swarm::new(&self.manager().await?))
    }

    /// The swarm's services, through a manager that responds. Their changes are direct: they take no lock, pass no guard,
    /// and update no route. [`SwarmServices`](change::SwarmServices) does all that.
    ///
    /// # Errors
    /// [`ClusterError::NoManager`].
    pub async fn services(&self) -> Result<Services, ClusterError> {
        Ok(Services::new(&self.manager().await?))
    }

    /// The engine of a machine.
    ///
    /// # Errors
    /// [`ClusterError::NoMachine`], [`ClusterError::Guest`], [`ClusterError::Engine`].
    pub async fn engine(&self, machine: &str) -> Result<Engine, ClusterError> {
        let cluster = self.open()?;
        cluster.engine(cluster.machine(machine)?, self.context().cancel).await
    }

    /// A machine over SSH.
    ///
    /// # Errors
    /// [`ClusterError::NoMachine`], [`ClusterError::Guest`].
    pub async fn guest(&self, machine: &str) -> Result<Guest, ClusterError> {
        let cluster = self.open()?;
        cluster.guest(cluster.machine(machine)?, self.context().cancel).await
    }

    /// Starts, stops or restarts machines, or cuts their power. Refuses what would cost the quorum.
    ///
    /// # Errors
    /// As [`change::machines()`].
    pub async fn power(&self, machines: &[&str], change: Power) -> Result<(), ClusterError> {
        let names: Vec<String> = machines.iter().map(ToString::to_string).collect();
        change::machines(&self.open()?, &names, MachineAction::Power(change), false, self.context())
            .execute()
            .await
    }

    /// Copies images to all machines: of this host's engine, or archives.
    ///
    /// # Errors
    /// As [`images::open`] and [`images::load`]; [`ClusterError::Partly`] for machines that failed.
    pub async fn load_images(&self, images: &[&str]) -> Result<(), ClusterError> {
        let context = self.context();
        let cluster = self.open()?;
        let names: Vec<String> = images.iter().map(ToString::to_string).collect();
        let sources = images::open(self.skep.home(), &names, context).await?;
        let answers =
            change::load_images(Scope { cluster: &cluster, machines: &[], context }, &sources)
                .execute();
        answers::all(answers.await?).map(drop)
    }

    /// Deploys a Compose file as a stack, as the command does: builds the services that have no `image`, follows
    /// `depends_on`, and waits until they run. Services that are not in the file any more stay. Variables in the file
    /// come from the environment.
    ///
    /// # Errors
    /// [`ClusterError::Stack`], [`ClusterError::Build`]; [`ClusterError::SeveralNotConverged`] for services that do not
    /// run.
    pub async fn deploy(&self, stack: &str, file: impl AsRef<Path>) -> Result<(), ClusterError> {
        let context = self.context();
        let home = self.skep.home();
        let mut deployment = read(stack, file.as_ref(), context.events)?;
        deployment.resolve = ResolveImage::Never;
        let access = SwarmAccess::of_cluster(&self.open()?, context.cancel).await?;
        let deploy =
            change::deploy_stack(&deployment, &access, home.engine(), home.now(), &|_| {}, context);
        deploy.execute().await.map_err(|error| match error {
            ClusterError::NotConverged(short) => ClusterError::SeveralNotConverged(vec![*short]),
            error => error,
        })
    }

    /// Removes the cluster with everything in it.
    ///
    /// # Errors
    /// [`ClusterError::Leftovers`]. The same call continues.
    pub async fn down(&self) -> Result<(), ClusterError> {
        change::down(self.skep.home(), &self.name, self.context()).execute().await.map(drop)
    }
}

/// Reads a Compose file, with the variables of the environment.
fn read(stack: &str, file: &Path, events: &Events) -> Result<Deployment, ClusterError> {
    let name = file.display().to_string();
    let unread =
        |error| ClusterError::Request { reason: format!("cannot read {name}: {error}").into() };
    let path = std::path::absolute(file).map_err(unread)?;
    let text = skep_read::text(&path, skep_read::limit::COMPOSE_FILE).map_err(unread)?;
    let directory = path.parent().unwrap_or(&path);
    let files = [ComposeFile { name, text }];
    let variables = environment::variables();
    let (project, workflow) =
        Project::load_with_workflow(stack, &files, directory, &variables, LoadOptions::default())?;
    project.warnings.iter().for_each(|warning| events.warn(stack, warning.as_str()));
    Ok(Deployment::new(project, workflow))
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;

    #[test]
    fn variables_of_a_compose_file_come_from_the_environment() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("compose.yaml");
        let text = "services: {web: {image: 'web:1', command: ['a${PATH}', '${SKEP_UNSET}']}}";
        std::fs::write(&file, text).unwrap();
        let seen = Arc::new(Mutex::new(String::new()));
        let sink = seen.clone();
        let events = Events::new(move |event| *sink.lock().unwrap() += &format!("{event:?}"));
        let project = read("shop", &file, &events).unwrap();
        let path = environment::variable("PATH").unwrap();
        assert!(format!("{project:?}").contains(&format!("a{path}")), "{project:?}");
        assert!(seen.lock().unwrap().contains("SKEP_UNSET"));
    }
}
