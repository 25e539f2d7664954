//! Changes of a cluster to a desired state: that of a program, or of a cluster file.

use skep_access::Home;
use skep_context::Context;
use skep_deploy::rollout::RolloutObserver;
use skep_model::ClusterName;
use skep_spec::{ClusterFile, ClusterSpec, UserEnvironment};

use super::{
    desired_state::{DesiredState, FileOptions},
    planned::Change,
    request::Request,
};
use crate::{
    executor::{Executor, Report},
    planner::Plan,
};

/// Changes the cluster `name` to what a file describes. The files that it names are read under the lock of a shared
/// cluster. `home` is the result of [`select_store`](crate::hosts::select_store). Results in `None` if the cluster is up to date.
pub fn apply_file<'a>(
    home: &Home,
    name: &ClusterName,
    file: &'a ClusterFile,
    user: UserEnvironment<'a>,
    options: FileOptions<'a>,
    context: Context<'a>,
) -> Change<'a, Option<Report>> {
    let executor = Executor::new(home, name, context).with_rollouts(options.on_rollout);
    Change::of_request(
        executor,
        Request::State(Box::new(DesiredState::File { file, user, options })),
    )
}

/// Changes the cluster `name` to match `spec`, or completes an interrupted command: see [`up`](crate::execute::up).
pub fn apply_spec<'a>(
    home: &Home,
    name: &ClusterName,
    spec: ClusterSpec,
    context: Context<'a>,
) -> Change<'a, Option<Report>> {
    apply_shown(home, name, spec, None, &|_| {}, context)
}

/// As [`apply_spec`], with the plan that the user has seen.
pub(crate) fn apply_shown<'a>(
    home: &Home,
    name: &ClusterName,
    spec: ClusterSpec,
    shown: Option<Plan>,
    on_rollout: RolloutObserver<'a>,
    context: Context<'a>,
) -> Change<'a, Option<Report>> {
    let executor = Executor::new(home, name, context).with_rollouts(on_rollout);
    Change::of_request(
        executor,
        Request::State(Box::new(DesiredState::Spec { spec: Box::new(spec), shown })),
    )
}
