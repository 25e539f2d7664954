//! The futures of the crates can move between threads: a program may spawn them.

/// A value for the compiler; [`compiles`] never runs.
fn any<T>() -> T {
    unreachable!()
}

fn is_send(_: impl Send) {}

/// The longest futures of each crate, which await the others.
fn compiles() {
    use skep_cluster::{ClusterSpec, machines, snapshots};
    is_send(skep_cluster::execute::up(any(), any(), any::<ClusterSpec>(), any()));
    is_send(skep_cluster::execute::apply(any(), any(), any::<ClusterSpec>(), any(), any()));
    is_send(skep_cluster::plan::MachineAction::plan(any(), any(), any(), any(), any()));
    is_send(skep_cluster::change::Change::<()>::execute(any()));
    is_send(skep_cluster::change::remove_machines(any(), any(), any(), any()));
    is_send(skep_cluster::change::remove_registry(any(), any(), any()));
    is_send(skep_cluster::change::SelectedNodes::of_cluster(any(), any(), any()));
    is_send(skep_machine::Readiness::ready(any(), any()));
    is_send(skep_cluster::import::import(any(), any(), any()));
    is_send(skep_cluster::images::load(any(), any()));
    is_send(skep_cluster::images::registry::create(any(), any(), any()));
    is_send(skep_cluster::certificates::install(any(), any(), any(), any()));
    is_send(skep_cluster::recovery::rebuild::rebuild(any(), any(), any()));
    is_send(skep_cluster::state::status::status(any(), any()));
    is_send(machines::create(any(), any(), |_| {}, any()));
    is_send(machines::down::down(any(), any(), any()));
    is_send(machines::remove(any(), any(), any(), any()));
    is_send(machines::power::power(any(), any(), any(), any(), any()));
    is_send(machines::upgrade(any(), any(), any(), any()));
    is_send(snapshots::save(any(), any(), any(), any()));
    is_send(snapshots::restore(any(), any(), any(), any(), any(), any()));
    is_send(skep_guest::wait_until_ready(any(), any(), any()));
    is_send(skep_os::Builder::ensure_vm(any(), any(), any()));
    is_send(skep_process::Program::run(any(), any()));
    is_send(skep_swarm::Swarm::wait_until_ready(any(), any(), any(), any()));
    is_send(skep_service::Services::converge(any(), any(), any()));
    is_send(skep_dashboard::Dashboard::serve(any(), any(), |_| {}, any()));
    is_send(skep::connect(any()));
    is_send(skep::log_in("").into_future());
    is_send(skep::install_certificates::<&str>(any(), any()));
    is_send(any::<&skep::Skep>().temporary(any::<ClusterSpec>()));
    is_send(
        any::<&skep::Skep>()
            .with_cluster(any::<ClusterSpec>(), async |_| Ok::<_, skep_cluster::ClusterError>(())),
    );
    is_send(any::<&skep::ClusterHandle>().deploy(any(), ""));
    is_send(any::<&skep::ClusterHandle>().load_images(any()));
    is_send(any::<&skep::Skep>().apply_file(any(), ""));
    is_send(skep_cluster::create_from_snapshot(any(), any(), any(), any(), any(), any()));
    is_send(skep_cluster::support::SupportArchive::add_reports(any(), any(), any(), any(), any()));
    is_send(skep_dashboard::deploy::deploy(any(), any(), any(), any(), any()));
    is_send(any::<&skep_service::Services>().follow(any()));
    is_send(any::<&skep_service::NodeLoss>().recovered(any()));
}

#[test]
fn a_program_may_spawn_them() {
    let _: fn() = compiles;
}
