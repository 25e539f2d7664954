//! Reaches existing hosts in few round trips.

use std::{path::PathBuf, time::Duration};

use futures_util::future::{BoxFuture, OptionFuture};
use skep_context::scaled;
use skep_engine::Engine;
use skep_guest::{Access, Command, Guest, GuestError, Output};
use skep_machine::{System, first_sight};
use tokio::{sync::Semaphore, time::timeout};
use tokio_util::sync::CancellationToken;

use super::reach::CONNECT_TIMEOUT;
use crate::{Cluster, ClusterError, MachineRecord};

/// The number of connections that are opened to a host's engine in advance, enough for the first queries of a plan. They are
/// forwardings, which do not count toward the `MaxSessions` of an sshd.
const POOL_SIZE: usize = 16;

/// The way to an engine on an existing host, whose bandwidth may be small. Such an engine [keeps](Engine::find_resource) it.
#[derive(Debug, Clone)]
pub struct Uplink {
    /// The login to the host.
    pub access: Access,
    /// A directory on this host's disk for large temporary files.
    pub directory: PathBuf,
}

impl Cluster {
    /// Runs a command that is safe to repeat on a machine, or returns its output if an observation has run it early.
    ///
    /// # Errors
    /// As [`Cluster::guest`] and [`Guest::run`].
    #[doc(hidden)]
    pub fn run_query<'a>(
        &'a self,
        machine: &'a MachineRecord,
        command: &'a Command,
        cancel: &'a CancellationToken,
    ) -> BoxFuture<'a, Result<Output, ClusterError>> {
        let answers = self.home().answers.upgrade();
        let early = answers.and_then(|answers| answers.find_script(&self.id(machine), command));
        let run = move |guest: Guest| {
            let early = OptionFuture::from(early.clone());
            async move {
                match cancel.run_until_cancelled(early).await.flatten().flatten() {
                    Some(output) => Ok(output),
                    None => guest.run(command, cancel).await,
                }
            }
        };
        Box::pin(async move { Ok(self.ask_guest(machine, None, cancel, run).await?.1?) })
    }

    /// Runs commands that are safe to repeat, and returns the guest with their result. On an existing host, they do not wait
    /// for the check of the connection, which takes as long as a short command.
    ///
    /// # Errors
    /// As [`Cluster::guest`]; [`ClusterError::Silent`] if the login takes longer than `patience`.
    pub(crate) async fn ask_guest<T, F: Future<Output = Result<T, GuestError>>>(
        &self,
        machine: &MachineRecord,
        patience: Option<Duration>,
        cancel: &CancellationToken,
        ask: impl Fn(Guest) -> F,
    ) -> Result<(Guest, Result<T, GuestError>), ClusterError> {
        let is_host = machine.system() == System::Found;
        let turns = is_host.then(|| self.home().pool.share_turns(&self.locate_engine(machine)));
        // The semaphore is never closed.
        let _turn = OptionFuture::from(turns.map(Semaphore::acquire_owned)).await;
        let login = async {
            let login = self.guest(machine, cancel);
            let Some(within) = patience else { return login.await };
            timeout(within, login).await.map_err(|_elapsed| ClusterError::Silent { within })?
        };
        let early = async {
            let access = is_host.then(|| self.access(machine)).transpose()?;
            let access = access.filter(first_sight::is_pinned);
            Ok(OptionFuture::from(access.map(|access| ask(Guest::over(&access)))).await)
        };
        let (guest, answer) = tokio::try_join!(login, early)?;
        let answer = match answer {
            // The connection was not open yet, or the check has replaced it.
            None | Some(Err(GuestError::Lost { .. } | GuestError::Master { .. })) => {
                ask(guest.clone()).await
            }
            Some(answer) => answer,
        };
        Ok((guest, answer))
    }

    /// Opens connections to the engine of an existing host in the background, if a login has forwarded its socket.
    pub(crate) fn open_pool(&self, machine: &MachineRecord) {
        if machine.system() != System::Found || self.find_pooled(machine).is_some() {
            return;
        }
        let pool = self.home().pool.clone();
        let socket = self.locate_engine(machine);
        tokio::spawn(async move {
            let cancel = CancellationToken::new();
            let deadline = scaled(CONNECT_TIMEOUT);
            // The command connects again, and reports the error.
            if let Ok(engine) = Engine::connect_pool(&socket, POOL_SIZE, deadline, &cancel).await {
                pool.set_engine(&socket, Some(engine));
            }
        });
    }

    /// Returns the engine of an existing host with its open connections. It may have stopped since it last responded.
    pub(super) fn find_pooled(&self, machine: &MachineRecord) -> Option<Engine> {
        self.home().pool.find_engine(&self.locate_engine(machine))
    }

    /// Keeps the connections to the engine of an existing host for later requests, or drops them if it has not responded.
    pub(super) fn update_pool(&self, machine: &MachineRecord, engine: Option<&Engine>) {
        if machine.system() == System::Found {
            self.home()
                .pool
                .set_engine(&self.locate_engine(machine), engine.map(Engine::unobserved));
        }
    }

    /// Returns the path of the socket that a login forwards to a machine's engine.
    pub(super) fn locate_engine(&self, machine: &MachineRecord) -> PathBuf {
        self.login(machine).access(None).engine
    }

    /// Gives the engine of an existing host its [`Uplink`].
    pub(super) fn add_uplink(&self, machine: &MachineRecord, engine: Engine) -> Engine {
        let is_host = machine.system() == System::Found;
        // A host whose key is lost still responds through an earlier login, and then gets uncompressed images.
        match is_host.then(|| self.access(machine)) {
            Some(Ok(access)) => {
                engine.keeping(Uplink { access, directory: self.home().layout().root().into() })
            }
            _ => engine,
        }
    }
}
