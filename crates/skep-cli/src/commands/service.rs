//! `skep service …`: docker's commands, and additional ones.

pub(super) mod change;
pub(super) mod exec;
pub(super) mod logs;
pub(super) mod probe;
mod rebalance;
mod run;
mod short_names;
mod task;
pub(super) mod view;
pub(super) mod watch;

use crate::{args::service::Service, context::Context, failure::Failure};

pub(super) async fn run(context: &Context, mut command: Service) -> Result<(), Failure> {
    short_names::expand_names(context, &mut command).await?;
    match command {
        Service::Create(args) => Box::pin(change::create_service(context, *args)).await,
        Service::Update(args) => Box::pin(change::update_service(context, *args)).await,
        Service::Rollback(args) => change::roll_back(context, &args.service, &args.wait).await,
        Service::Scale(args) => change::scale_services(context, args).await,
        Service::Rm { services } => change::remove_services(context, &services).await,
        Service::Ls(args) => view::list_services(context, &args).await,
        Service::Ps(args) => view::list_tasks(context, &args).await,
        Service::Inspect(args) => view::inspect_services(context, &args).await,
        Service::Rebalance(args) => rebalance::rebalance_services(context, &args).await,
        Service::Watch(args) => watch::watch_services(context, &args).await,
        Service::Logs(args) => logs::print_logs(context, &args).await,
        Service::Exec(args) => exec::exec_in_task(context, &args).await,
        Service::Restart(args) => change::restart_services(context, &args).await,
        Service::Run(args) => run::run_command(context, &args).await,
        Service::Cp { from, to } => task::copy_files(context, &from, &to).await,
        Service::Forward { task, ports } => task::forward_connections(context, &task, ports).await,
        Service::Probe(args) => probe::probe_service(context, &args).await,
    }
}
