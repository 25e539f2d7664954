//! The stacks of the nearest cluster file, which commands need no name for.

use skep_model::Reason;
use skep_service::{api::Service, stack::NAMESPACE_LABEL};

use super::Context;
use crate::failure::Failure;

/// The named stack, else those of the cluster file.
pub(crate) fn choose_stacks(
    context: &Context,
    named: Option<String>,
) -> Result<Vec<String>, Failure> {
    let stacks =
        named.map_or_else(|| context.selection.list_project_stacks(), |stack| Ok(vec![stack]))?;
    if stacks.is_empty() {
        let failure =
            Failure::usage("missing stack name").with_fix("`skep stack ls` lists the stacks");
        let selection = &context.selection;
        let names_cluster = selection.options().name.is_some() && selection.cluster().is_ok();
        return Err(match selection.describe_other_files().filter(|_| !names_cluster) {
            Some(files) => blame_other_files(failure, files),
            None => failure,
        });
    }
    Ok(stacks)
}

/// Replaces the advice of a failure with the cluster `files` that the command has overlooked.
pub(crate) fn blame_other_files(mut failure: Failure, files: Reason) -> Failure {
    failure.message.advice = None;
    failure.causes.push(files.text.into());
    Failure { fix: files.advice.map(|advice| *advice), ..failure }
}

/// The named stack, else the only one of the cluster file.
pub(crate) fn choose_stack(context: &Context, named: Option<String>) -> Result<String, Failure> {
    match <[_; 1]>::try_from(choose_stacks(context, named)?) {
        Ok([only]) => Ok(only),
        Err(several) => Err(Failure::usage(format!("choose a stack: {}", several.join(", ")))),
    }
}

/// The services that the Compose files of `stacks` call `name`.
pub(crate) fn find_in_stacks<'s>(
    all: &'s [Service],
    stacks: &[String],
    name: &str,
) -> Vec<&'s str> {
    let is_meant = |service: &&Service| {
        let stack = service.spec.labels.get(NAMESPACE_LABEL).filter(|own| stacks.contains(own));
        stack.is_some_and(|stack| service.spec.name == format!("{stack}_{name}"))
    };
    all.iter().filter(is_meant).map(|service| service.spec.name.as_str()).collect()
}
