//! Imports machines from docker-machine's store, which remains unchanged. [`skep_lifecycle::import`] has the details.

use skep_access::{ClusterError, Home, error::with_causes};
use skep_context::Context;
#[expect(deprecated, reason = "programs for earlier versions use it")]
pub use skep_lifecycle::import::{ImportError, ImportedMachine, MachineStore, Source, store};
use skep_lifecycle::import::{list_entries, plan_import};
use skep_model::{Check, MachineName, Reason, Verdict};

use crate::{change, executor::ActionPlan};

/// The result for one entry.
#[derive(Debug)]
pub struct Imported {
    pub entry: String,
    /// The imported machine, or the reason why it was not imported.
    pub outcome: Result<MachineName, Reason>,
}

/// Imports the machines of docker-machine's store. Machines that were imported before are success.
///
/// # Errors
/// [`ClusterError::Import`] if the store does not exist, or a named machine is not in it;
/// [`ClusterError::Cancelled`]. Other failures are in the results of their entries.
pub async fn import(
    home: &Home,
    source: &MachineStore<'_>,
    context: Context<'_>,
) -> Result<Vec<Imported>, ClusterError> {
    Ok(import_and_report(home, source, context).await?.0)
}

/// As [`import`]. Also returns the steps that were planned, which a dry run does not execute.
///
/// # Errors
/// As [`import`].
pub async fn import_and_report(
    home: &Home,
    source: &MachineStore<'_>,
    context: Context<'_>,
) -> Result<(Vec<Imported>, ActionPlan), ClusterError> {
    let mut imported = Vec::new();
    let mut plan = ActionPlan::default();
    for entry in list_entries(source)? {
        let directory = source.from.join("machines").join(&entry);
        let outcome = async {
            let (name, machine) = plan_import(home, source, &entry, context).await?;
            if let Some(machine) = machine {
                let change = change::import_machine(home, machine, context);
                plan.steps.extend(change.plan().await?.steps);
                if !source.dry_run {
                    change.execute().await?;
                }
            }
            Ok::<_, ClusterError>(name)
        };
        let outcome = match outcome.await {
            Err(error) if error.is_cancelled() => return Err(ClusterError::Cancelled),
            Err(error) => {
                let reason = reason_of(&error);
                let text = format!("{} ({})", reason.text, directory.display());
                Err(Reason { text, ..reason })
            }
            Ok(name) => Ok(name),
        };
        imported.push(Imported { entry, outcome });
    }
    Ok((imported, plan))
}

/// Returns an error with its causes, in one line.
fn reason_of(error: &ClusterError) -> Reason {
    if let ClusterError::Preflight { checks, .. } = error {
        let failed = checks.iter().filter(|check| check.verdict == Verdict::Fail);
        if let Some(all) = failed.map(Check::reason).reduce(Reason::and) {
            return all;
        }
    }
    Reason::about(with_causes(error), error)
}
