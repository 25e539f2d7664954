//! `skep doctor`: prints all checks that `up` makes before its first change.

use skep_cluster::doctor::diagnose_host;
use skep_cluster::{Choice, file::NAME};
use skep_environment::selection::{default_cluster, find_file};
use skep_model::Advice;
use skep_terminal::cluster::checks::{render_checks, to_json};

use super::{machine_options, print_json_with, print_text};
use crate::{
    advice,
    args::{DoctorArgs, Format},
    context::Context,
    failure::Failure,
    persona::Persona,
};

/// Prints the checks of all drivers for the requested cluster, and the choice of `auto`; or only
/// the checks of a named driver.
pub(super) async fn run(context: &Context, args: &DoctorArgs) -> Result<(), Failure> {
    let spec = machine_options::to_spec(&args.machines)?;
    let named = spec.driver;
    let home = context.home()?;
    if let Some(driver) = named {
        machine_options::warn_of_ignored(context, driver, &args.machines);
    }
    let name = context.global.name.clone().unwrap_or_else(default_cluster);
    let choice = diagnose_host(&home, name, &spec, context.operation()).await?;
    match args.format {
        Format::Table => print_text(&render_choice(&choice))?,
        Format::Json => print_json_with(to_json(&choice, word_fix))?,
    }
    if find_file().is_some() {
        let text = format!("{NAME} was not checked: run `skep plan`.");
        context.say(&text);
    }
    match (choice.driver, named) {
        (Some(_), _) => Ok(()),
        (None, Some(kind)) => {
            Err(Failure::preflight(format!("driver {kind} is unavailable on this host")))
        }
        (None, None) => Err(Failure::preflight(choice.reason)),
    }
}

fn word_fix(fix: &Advice) -> String {
    advice::format_advice(fix, Persona::Skep)
}

/// The checks of each driver, and the selected driver.
fn render_choice(choice: &Choice) -> String {
    let mut text = String::new();
    for (kind, checks) in &choice.checks {
        text.push_str(&format!("{kind}\n{}\n", render_checks(checks, word_fix)));
    }
    match choice.driver {
        Some(driver) => text.push_str(&format!("skep up uses {driver}: {}\n", choice.reason)),
        None => text.push_str(&format!("skep up cannot work: {}\n", choice.reason)),
    }
    text
}
