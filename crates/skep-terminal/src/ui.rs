//! A full-screen view of a swarm, with keys for common operations.
//!
//! The program keeps a [`Live`] picture up to date, switches its terminal to raw mode, and runs a [`Session`] on it.

mod key_reader;
mod keys;
mod picture;
#[doc(hidden)]
pub mod top;

use std::sync::Arc;

use ratatui::{
    Terminal,
    backend::Backend,
    crossterm::event::{Event, KeyEvent, KeyEventKind},
};
use skep_cluster::{
    Cluster, ClusterError,
    change::{Consent, submit_from_view},
};
use skep_context::Context;
use skep_model::Events;
use skep_view::{
    Change, Live, Seen,
    logs::{self, LogLine},
    usage::Usage,
};
use tokio::{
    sync::{
        mpsc::{self, Receiver},
        watch,
    },
    task::JoinHandle,
};
use tokio_util::sync::{CancellationToken, DropGuard};

pub use self::keys::Target;
use self::{
    key_reader::KeyReader,
    keys::{Action, handle_key, keep_selection},
    picture::{Log, View, draw},
};
use crate::DescribeError;

/// Buffer size of a log, in lines.
const MAX_LOG_LINES: usize = 1000;

/// Lines of history for each task when a log is opened.
const HISTORY_LINES: u64 = 50;

/// Why [`Session::run`] returned.
#[derive(Debug, PartialEq)]
pub enum SessionEnd {
    /// The user has quit, the terminal was closed, or the session was canceled.
    Quit,
    /// The user wants a shell in this task. The session can run again afterwards.
    Shell(Target),
}

/// What a change has to tell the user.
#[derive(Debug, Default, PartialEq)]
struct ChangeEnd {
    /// An error or a question; empty after a success.
    message: String,
    /// The change, if it has not begun because of its warnings.
    held: Option<Change>,
}

/// The state of a view: its selection, its open log, and the change in progress.
#[derive(Debug)]
pub struct Session {
    view: View,
    updates: watch::Receiver<Arc<Seen>>,
    samples: watch::Receiver<Arc<Usage>>,
    /// The state of the swarm on the screen.
    seen: Arc<Seen>,
    /// The change that needs a confirmation.
    proposed: Option<Change>,
    /// The change whose warnings the user sees, and which another confirmation submits despite them.
    warned: Option<Change>,
    running: Option<JoinHandle<ChangeEnd>>,
    cluster: Option<Cluster>,
    log: Option<FollowedLog>,
    /// Whether the session ends after the change in progress.
    is_quitting: bool,
    describe_error: DescribeError,
}

impl Session {
    /// A view of `live`. Without `colors`, signs replace them.
    pub fn new(live: &Live, title: String, colors: bool, describe_error: DescribeError) -> Self {
        Self {
            view: View { title, is_monochrome: !colors, ..View::default() },
            updates: live.subscribe(),
            samples: live.usage().subscribe(),
            seen: live.now(),
            proposed: None,
            warned: None,
            running: None,
            cluster: None,
            log: None,
            is_quitting: false,
            describe_error,
        }
    }

    /// Gives its changes the guards of the swarm's cluster: its lock, and the warnings about its data.
    #[must_use]
    pub fn with_cluster(self, cluster: Option<Cluster>) -> Self {
        Self { cluster, ..self }
    }

    /// Shows a message in the last line until the next key. An empty one shows the keys.
    pub fn set_message(&mut self, message: String) {
        self.view.message = message;
    }

    /// Draws on `terminal` and handles the keys of the process's terminal, which must be in raw mode.
    ///
    /// # Errors
    /// Those of the terminal's backend.
    pub async fn run<B: Backend>(
        &mut self,
        terminal: &mut Terminal<B>,
        cancel: &CancellationToken,
    ) -> Result<SessionEnd, B::Error> {
        let mut keys = KeyReader::start();
        loop {
            if self.is_quitting {
                if self.running.is_none() {
                    return Ok(SessionEnd::Quit);
                }
                self.set_message("Waiting for the change. Press Ctrl-C to quit at once.".into());
            }
            self.refresh_view();
            terminal.draw(|frame| draw(frame, &self.seen.picture, &self.view))?;
            tokio::select! {
                () = cancel.cancelled() => return Ok(SessionEnd::Quit),
                key = keys.events.recv() => match key {
                    Some(Event::Key(key)) if key.kind != KeyEventKind::Release => {
                        if let Some(end) = self.apply_key(key, cancel) {
                            if end != SessionEnd::Quit {
                                keys.stop().await;
                            }
                            return Ok(end);
                        }
                    }
                    Some(_) => {}
                    None => return Ok(SessionEnd::Quit),
                },
                _ = self.updates.changed() => {}
                _ = self.samples.changed() => {}
                end = wait_for_change(&mut self.running, self.describe_error) => self.show_end(end),
                line = next_line(&mut self.log) => self.append_log_line(line),
            }
        }
    }

    fn show_end(&mut self, ChangeEnd { message, held }: ChangeEnd) {
        if !message.is_empty() {
            // The message replaces a question, which must not be confirmed unseen.
            self.view.message = message;
            self.proposed.clone_from(&held);
            self.warned = held;
            self.is_quitting = false;
        }
    }

    /// Takes over the latest state of the swarm.
    fn refresh_view(&mut self) {
        let before = std::mem::replace(&mut self.seen, self.updates.borrow_and_update().clone());
        keep_selection(&before.picture, &self.seen.picture, &mut self.view);
        self.view.news = self.seen.news.iter().map(|news| news.text.clone()).collect();
        self.view.crash_loops.clone_from(&self.seen.crash_loops);
        self.view.usage = self.samples.borrow_and_update().clone();
    }

    fn apply_key(&mut self, key: KeyEvent, cancel: &CancellationToken) -> Option<SessionEnd> {
        let warned = self.warned.take();
        match handle_key(key, &self.seen.picture, &mut self.view, &mut self.proposed) {
            Action::None => {}
            Action::Quit => self.is_quitting = true,
            Action::Interrupt => return Some(SessionEnd::Quit),
            Action::Shell(target) => return Some(SessionEnd::Shell(target)),
            Action::Change(change) => {
                let consent = Consent::default().confirmed(warned.as_ref() == Some(&change));
                self.start_change(change, consent, cancel.clone());
            }
            Action::Log(target) => self.log = target.and_then(|target| self.follow_log(target)),
        }
        None
    }

    /// Applies a change beside the view.
    fn start_change(&mut self, change: Change, consent: Consent, cancel: CancellationToken) {
        // One at a time, because their order matters.
        if self.running.is_some() {
            return self.set_message("the previous change is still in progress".into());
        }
        let Some(manager) = self.seen.manager.clone() else {
            return self.set_message("no manager is reachable".into());
        };
        let describe_error = self.describe_error;
        let cluster = self.cluster.clone();
        self.running = Some(tokio::spawn(async move {
            let events = Events::none();
            let context = Context::new(&events, &cancel);
            match Box::pin(submit_from_view(
                &change,
                &manager.engine,
                cluster.as_ref(),
                consent,
                context,
            ))
            .await
            {
                Ok(()) => ChangeEnd::default(),
                Err(ClusterError::Unconfirmed { warnings, .. }) => ChangeEnd {
                    message: format!("Continue? [y/N] {}", warnings.join(". ")),
                    held: Some(change),
                },
                Err(error) => ChangeEnd { message: describe_error(&error), held: None },
            }
        }));
    }

    fn follow_log(&mut self, target: Target) -> Option<FollowedLog> {
        let manager = self.seen.manager.clone()?;
        self.view.log = Some(Log { name: target.name, ..Log::default() });
        let (sender, lines) = mpsc::channel(MAX_LOG_LINES);
        let (cancel, describe_error) = (CancellationToken::new(), self.describe_error);
        let guard = cancel.clone().drop_guard();
        tokio::spawn(async move {
            // Drop lines that arrive faster than they can be drawn.
            let sink = |line| drop(sender.try_send(line));
            let id = target.id.as_str();
            let ended = logs::follow(&manager.engine, id, HISTORY_LINES, &cancel, sink).await;
            let last = ended.map_or_else(|error| describe_error(&error), |()| "end of log".into());
            let _ = sender.send(LogLine::note(last)).await;
        });
        Some(FollowedLog { lines, _cancel: guard })
    }

    fn append_log_line(&mut self, line: LogLine) {
        if let Some(log) = &mut self.view.log {
            log.lines.push_back(line);
            let old = log.lines.len().saturating_sub(MAX_LOG_LINES);
            log.lines.drain(..old);
        }
    }
}

/// Waits for the result of the change in progress; forever if there is none.
async fn wait_for_change(
    running: &mut Option<JoinHandle<ChangeEnd>>,
    describe_error: DescribeError,
) -> ChangeEnd {
    let Some(task) = running else { return std::future::pending().await };
    let ended = task.await;
    *running = None;
    ended.unwrap_or_else(|error| ChangeEnd { message: describe_error(&error), held: None })
}

/// A log that is followed until this value is dropped.
#[derive(Debug)]
struct FollowedLog {
    lines: Receiver<LogLine>,
    _cancel: DropGuard,
}

async fn next_line(log: &mut Option<FollowedLog>) -> LogLine {
    let line = match log {
        Some(log) => log.lines.recv().await,
        None => None,
    };
    match line {
        Some(line) => line,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_result_of_a_change_arrives_once() {
        let mut applied =
            Some(tokio::spawn(async { ChangeEnd { message: "no such node".into(), held: None } }));
        assert_eq!(
            wait_for_change(&mut applied, |error| error.to_string()).await.message,
            "no such node"
        );
        assert!(applied.is_none());
    }
}
