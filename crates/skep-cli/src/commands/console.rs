//! This process's streams, for the commands whose screens are in other crates.

use std::{
    ffi::OsString,
    io::{self, IsTerminal as _, Write as _},
    os::unix::process::CommandExt as _,
    path::PathBuf,
};

use skep_cluster::Home;
use skep_pki::{CaCertificate, Purpose};
use skep_terminal::session::{Console, Input};

use super::{cert::read_certificates, confirmation::ask_yes_no, hand_on, print_text};
use crate::{context::Context, failure::Failure, visible};

impl Console for Context {
    fn print(&self, text: &str) -> Result<(), Failure> {
        print_text(text)
    }

    fn hand_on(&self, text: &str) -> Result<(), Failure> {
        hand_on(text)
    }

    fn note(&self, text: &str) {
        // A closed standard error must not stop the work.
        let _ = writeln!(io::stderr(), "{}", visible::text(text));
    }

    fn say(&self, text: &str) {
        Context::say(self, text);
    }

    fn is_interactive(&self) -> bool {
        io::stdin().is_terminal()
    }

    fn ask<'a>(&'a self, question: &'a str) -> Input<'a, Option<bool>> {
        Box::pin(ask_yes_no(self, question))
    }

    fn read_certificates<'a>(
        &'a self,
        home: &'a Home,
        files: &'a [PathBuf],
        purpose: Purpose,
    ) -> Input<'a, Vec<CaCertificate>> {
        Box::pin(read_certificates(self, home, files, purpose))
    }

    fn become_program(&self, argv: &[OsString], install: &str) -> Result<(), Failure> {
        let Some((program, arguments)) = argv.split_first() else { return Ok(()) };
        tracing::debug!("program {} replaces this process", program.display());
        #[expect(clippy::disallowed_methods, reason = "nothing is started here: skep becomes it")]
        let error = std::process::Command::new(program).args(arguments).exec();
        if error.kind() == std::io::ErrorKind::NotFound {
            let message = format!("program `{}` not found on this host", program.to_string_lossy());
            return Err(Failure::failed(message).with_fix(format!("install it: `{install}`")));
        }
        Err(error.into())
    }
}
