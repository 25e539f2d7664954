//! Reads the keys of the process's terminal.

use std::{thread, time::Duration};

use ratatui::crossterm::event::{self, Event};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

/// Poll interval of the thread that reads keys, so that it notices the end of the view.
const KEY_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Reads terminal events in a thread, because `crossterm` blocks.
pub(super) struct KeyReader {
    pub(super) events: UnboundedReceiver<Event>,
    thread: thread::JoinHandle<()>,
}

impl KeyReader {
    pub(super) fn start() -> Self {
        let (to, events) = unbounded_channel();
        let thread = thread::spawn(move || {
            while !to.is_closed() {
                let event = match event::poll(KEY_POLL_INTERVAL) {
                    Ok(false) => continue,
                    Ok(true) => event::read(),
                    Err(error) => Err(error),
                };
                // The terminal was closed.
                let Ok(event) = event else { return };
                if to.send(event).is_err() {
                    return;
                }
            }
        });
        Self { events, thread }
    }

    /// Stops reading, so that another program can use the terminal.
    pub(super) async fn stop(self) {
        drop(self.events);
        let _ = tokio::task::spawn_blocking(|| self.thread.join()).await;
    }
}
