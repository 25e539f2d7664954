//! `skep logs`: a machine's console output, also of a stopped one.

use super::{lookup::ClusterMachine, selection::named_one};
use crate::{commands::print_text, context::Context, failure::Failure};

pub(in crate::commands) async fn logs(
    context: &Context,
    machine: Option<&str>,
) -> Result<(), Failure> {
    let names: Vec<String> = machine.into_iter().map(str::to_owned).collect();
    let found = ClusterMachine::of(context, &named_one(context, &names)?)?;
    let text = found.cluster.console(&found.machine).await?;
    let name = &found.machine.name;
    if text.trim().is_empty() {
        let driver = found.cluster.record().driver;
        return Err(Failure::failed(format!("{name} has no log with driver {driver}"))
            .with_fix(format!("read the engine's log on the machine: `skep ssh {name}`")));
    }
    print_text(&format!("{}\n", text.trim_end()))
}
