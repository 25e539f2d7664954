//! The stacks of the nearest cluster file, which commands need no name for.

use skep_cluster::file::ClusterFile;
use skep_service::{api::Service, stack::NAMESPACE_LABEL};

use super::Context;
use crate::{
    cluster_name::{find_file, is_of_file},
    failure::Failure,
};

/// The stacks of the nearest cluster file, if it describes the command's cluster.
pub(crate) fn list_project_stacks(context: &Context) -> Result<Vec<String>, Failure> {
    let Some(path) = find_file().filter(|_| context.global.engine.is_none()) else {
        return Ok(Vec::new());
    };
    let file = ClusterFile::read(path)?;
    let home = context.home()?;
    let name = context.cluster_name(&home)?;
    let is_its_file = file.content().name.as_ref().is_none_or(|of| is_of_file(&home, &name, of));
    Ok(file.content().stack.keys().filter(|_| is_its_file).cloned().collect())
}

/// The named stack, else those of the cluster file.
pub(crate) fn choose_stacks(
    context: &Context,
    named: Option<String>,
) -> Result<Vec<String>, Failure> {
    let stacks = named.map_or_else(|| list_project_stacks(context), |stack| Ok(vec![stack]))?;
    if stacks.is_empty() {
        return Err(
            Failure::usage("missing stack name").with_fix("`skep stack ls` lists the stacks")
        );
    }
    Ok(stacks)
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
