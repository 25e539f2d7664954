//! Lists the commands that delete or replace something in their cluster.

use crate::args::{
    Cert, Command, Node,
    backup::Backup,
    image::Image,
    machine::Machine,
    network::Network,
    objects::{Config, Secret},
    registry::Registry,
    service::Service,
    snapshot::Snapshot,
    stack::Stack,
    swarm::Swarm,
    volume::Volume,
};

/// Whether a command deletes or replaces something in its cluster. Lists every command, so that new
/// ones must be classified. `up` with a cluster file depends on the plan.
pub(super) fn is_destructive(command: &Command) -> bool {
    match command {
        Command::Upgrade(args) => !args.rehearse && !args.dry.dry_run,
        Command::Backup(Backup::Now { take_over, .. }) => *take_over,
        Command::Up(args) => args.new_swarm,
        // `--deploy` replaces an earlier dashboard and its password.
        Command::Dashboard(args) => args.deploy || args.remove,
        Command::Stack(Stack::Deploy(args)) => args.prune && !args.dry_run,
        Command::Stack(Stack::Rollback { to, dry, .. }) => to.is_some() && !dry.dry_run,
        Command::Swarm(Swarm::Init(args)) => args.force_new_cluster,
        Command::Swarm(Swarm::Ca(args)) => args.rotate,
        Command::Swarm(Swarm::JoinToken { rotate, .. } | Swarm::UnlockKey { rotate, .. }) => {
            *rotate
        }
        Command::Down(_)
        | Command::Backup(Backup::Restore(_))
        | Command::Snapshot(Snapshot::Restore { .. } | Snapshot::Rm { .. })
        | Command::Machine(
            Machine::Rm { .. } | Machine::RegenerateCerts { .. } | Machine::Upgrade(_),
        )
        | Command::Cert(Cert::Rm { .. } | Cert::Revoke { .. })
        | Command::Swarm(Swarm::Leave { .. } | Swarm::Restore(_) | Swarm::Recover(_))
        | Command::Node(Node::Rm(_) | Node::Replace(_))
        | Command::Service(Service::Rm { .. })
        | Command::Secret(Secret::Rm(_))
        | Command::Config(Config::Rm(_))
        | Command::Network(Network::Prune { .. } | Network::Rm { .. })
        | Command::Stack(Stack::Rm { .. })
        | Command::Volume(Volume::Rm { .. } | Volume::Prune { .. } | Volume::Import { .. } | Volume::Copy { .. })
        | Command::Registry(Registry::Rm { .. })
        | Command::Image(Image::Rm { .. } | Image::Prune { .. }) => true,
        Command::Snapshot(Snapshot::Save { .. } | Snapshot::Ls(_))
        | Command::Machine(
            Machine::Active { .. }
            | Machine::Config { .. }
            | Machine::Create(_)
            | Machine::Env(_)
            | Machine::Inspect { .. }
            | Machine::Ip { .. }
            | Machine::Kill(_)
            | Machine::Ls(_)
            | Machine::Mount { .. }
            | Machine::Provision(_)
            | Machine::Restart(_)
            | Machine::Scp(_)
            | Machine::Ssh(_)
            | Machine::Start(_)
            | Machine::Status { .. }
            | Machine::Stop(_)
            | Machine::Url { .. }
            | Machine::Version { .. }
            | Machine::Import { .. },
        )
        | Command::Cert(Cert::Install { .. } | Cert::Ls { .. } | Cert::Verify { .. })
        | Command::Swarm(
            Swarm::Backup(_) | Swarm::Join(_) | Swarm::Status(_) | Swarm::Unlock { .. } | Swarm::Update { .. },
        )
        | Command::Node(
            Node::Ls(_)
            | Node::Inspect { .. }
            | Node::Ps(_)
            | Node::Update { .. }
            | Node::Drain(_)
            | Node::Activate(_)
            | Node::Promote(_)
            | Node::Demote(_),
        )
        | Command::Service(
            Service::Create(_)
            | Service::Ls(_)
            | Service::Inspect(_)
            | Service::Ps(_)
            | Service::Scale(_)
            | Service::Update(_)
            | Service::Rollback(_)
            | Service::Rebalance(_)
            | Service::Watch(_)
            | Service::Logs(_)
            | Service::Exec(_)
            | Service::Run(_)
            | Service::Restart(_)
            | Service::Cp { .. }
            | Service::Forward { .. }
            | Service::Probe(_),
        )
        | Command::Secret(Secret::Create { .. } | Secret::Ls(_) | Secret::Inspect(_) | Secret::File(_))
        | Command::Config(Config::Create { .. } | Config::Ls(_) | Config::Inspect(_))
        | Command::Network(
            Network::Create(_)
            | Network::Ls(_)
            | Network::Inspect { .. }
            | Network::Connect(_)
            | Network::Disconnect { .. },
        )
        | Command::Stack(
            Stack::Config { .. } | Stack::Ls(_) | Stack::Ps { .. } | Stack::Services { .. },
        )
        | Command::Stack(Stack::Logs { .. } | Stack::History { .. })
        | Command::Volume(Volume::Ls(_) | Volume::Inspect { .. } | Volume::Move { .. } | Volume::Export { .. })
        | Command::Registry(Registry::Create { .. } | Registry::Ls(_) | Registry::Push { .. })
        | Command::Image(Image::Load { .. } | Image::Ls { .. } | Image::Pull { .. })
        // Guest systems do not belong to a cluster.
        | Command::Os(_)
        | Command::Backup(Backup::Ls { .. })
        | Command::Alert(_)
        | Command::Job(_)
        | Command::Plan(_)
        | Command::File(_)
        | Command::Stop(_)
        | Command::Start(_)
        | Command::Suspend(_)
        | Command::Resume(_)
        | Command::Clone(_)
        | Command::Status(_)
        | Command::Top(_)
        | Command::Requests(_)
        | Command::Ui
        | Command::Ls(_)
        | Command::Use { .. }
        | Command::Ssh(_)
        | Command::Logs { .. }
        | Command::Doctor(_)
        | Command::Support(_)
        | Command::Env(_)
        | Command::ShellInit { .. }
        | Command::Version { .. }
        | Command::Completions { .. }
        | Command::Man { .. } => false,
    }
}
