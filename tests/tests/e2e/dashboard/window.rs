//! Runs a program in a terminal and reads its screen.

use std::{num::NonZeroU16, time::Duration};

use skep_process::{Program, Terminal};
use skep_tests::{Lab, run};
use tokio::{
    runtime::Runtime,
    time::{Instant, timeout_at},
};

use super::beside::on;

/// Time limit for changes on the screen.
const PATIENCE: Duration = Duration::from_secs(60);

/// The usual size, which all views must support.
const ROWS: u16 = 24;
const COLUMNS: u16 = 80;

pub(crate) struct Window {
    terminal: Terminal,
    screen: vt100::Parser,
    runtime: Runtime,
}

impl Window {
    /// `skep` on a lab's cluster.
    pub(crate) fn skep(lab: &Lab, words: &[&str]) -> Self {
        Self::of(on(lab, Program::new(run::skep()).args(words)))
    }

    pub(crate) fn of(program: Program) -> Self {
        let program = program.env("TERM", "xterm-256color");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("a runtime can be made");
        let terminal = runtime.block_on(async { program.in_terminal(ROWS, COLUMNS) });
        let size = |count| NonZeroU16::new(count).expect("it is not 0");
        let screen = vt100::Parser::new(size(ROWS), size(COLUMNS), 0);
        Self { terminal: terminal.expect("skep starts in a terminal"), screen, runtime }
    }

    /// Reads output until the condition holds.
    #[track_caller]
    pub(crate) fn until(&mut self, what: &str, is_so: impl Fn(&str) -> bool) {
        let end = Instant::now() + PATIENCE;
        loop {
            let shown = self.screen.screen().contents();
            if is_so(&shown) {
                return;
            }
            let next = self.runtime.block_on(async { timeout_at(end, self.terminal.read()).await });
            match next {
                Ok(written) if !written.is_empty() => self.screen.process(&written),
                _ => panic!("{what} never came:\n{shown}"),
            }
        }
    }

    #[track_caller]
    pub(crate) fn press(&self, keys: &str) {
        let typed = self.terminal.keys();
        self.runtime.block_on(typed.press(keys.as_bytes())).expect("it takes keys");
    }

    /// Waits until the program exits.
    #[track_caller]
    pub(crate) fn ends(mut self) {
        let end = Instant::now() + PATIENCE;
        let last = self.runtime.block_on(async {
            while !timeout_at(end, self.terminal.read()).await?.is_empty() {}
            Ok::<_, tokio::time::error::Elapsed>(())
        });
        last.expect("it ends");
    }
}
