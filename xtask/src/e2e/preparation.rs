//! Builds the tests' images while earlier stages run. Those leave a processor idle at times, and images wait for downloads.

use anyhow::Result;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::{images, run::Work};

/// The images that are being built.
pub(crate) struct Preparation {
    thread: JoinHandle<Result<()>>,
    cancel: CancellationToken,
}

impl Preparation {
    /// Starts on a thread of its own, because both the builds and some stages block.
    pub(crate) fn start(work: &Work) -> Self {
        let cancel = work.cancel.child_token();
        let mut work = work.clone();
        work.cancel = cancel.clone();
        let thread = tokio::task::spawn_blocking(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(images::build_all(&work, |_| {}))
        });
        Self { thread, cancel }
    }

    pub(crate) async fn finish(self) -> Result<()> {
        self.thread.await?
    }

    /// Stops the builds, and waits until their programs have ended.
    pub(crate) async fn abandon(self) {
        self.cancel.cancel();
        // The error is that of the cancellation, or one that the next run reports.
        let _ = self.thread.await;
    }
}
