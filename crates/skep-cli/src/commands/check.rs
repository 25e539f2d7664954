//! `skep status --check`

use skep_cluster::{Cluster, state::readings::take_readings};
use skep_model::{Reading, ReadingKind};
use skep_terminal::cluster::status::render_readings;

use super::{print_json, print_text};
use crate::{
    advice::name_option,
    args::view::{Status, StatusFormat},
    context::Context,
    failure::{Exit, Failure},
};

/// Prints the readings, and returns their problems as a failure.
pub(super) async fn print_readings(
    context: &Context,
    cluster: &Cluster,
    args: Status,
) -> Result<Option<Failure>, Failure> {
    let readings = take_readings(cluster, args.max_backup_age, &context.cancel).await;
    match args.format {
        _ if args.quiet => {}
        StatusFormat::Json => print_json("checks", &readings)?,
        _ => print_text(&render_readings(&readings))?,
    }
    let mut failure = Failure::new(Exit::NotConverged, "the cluster needs attention");
    for reading in readings.iter().filter(|one| one.is_problem) {
        let Reading { kind, machine, text, .. } = reading;
        let of = if machine.is_empty() { "" } else { " of " };
        let fix = describe_fix(reading, &name_option(&cluster.record().name));
        failure.causes.push(format!("{}{of}{machine}: {text}; {fix}", kind.as_str()).into());
    }
    Ok(Some(failure).filter(|failure| !failure.causes.is_empty()))
}

fn describe_fix(Reading { kind, machine, volumes, .. }: &Reading, option: &str) -> String {
    let volume = volumes.first().map_or("VOLUME", String::as_str);
    match kind {
        ReadingKind::NodeCertificate | ReadingKind::SwarmCa => {
            format!("renew it with `skep swarm ca{option} --rotate`")
        }
        ReadingKind::StoreCa => {
            "replace it as the manual describes (maintenance.md#monitor-a-cluster)".into()
        }
        ReadingKind::HttpsCertificate => {
            format!("check its DNS name or its file; `skep up{option}` orders a missing one again")
        }
        ReadingKind::Disk => {
            format!("free space with `skep image prune{option} --all --machine {machine}`")
        }
        ReadingKind::EngineVersions => {
            format!("upgrade the older ones with `skep upgrade{option} --to VERSION`")
        }
        ReadingKind::PausedUpdates => {
            format!("undo one with `skep service rollback{option} SERVICE`")
        }
        ReadingKind::ServicesLackingTasks => format!("`skep service ps{option} SERVICE` shows why"),
        ReadingKind::Backup => format!("take one with `skep swarm backup{option} FILE`"),
        ReadingKind::StrayData => format!(
            "to use that copy, scale the service to 0 and run `skep volume copy{option} {machine}:{volume} NODE`; then remove it with `skep volume rm{option} --force {machine}:{volume}`"
        ),
        ReadingKind::UnfinishedUpgrade => format!("complete it with `skep upgrade{option}`"),
        ReadingKind::UnfinishedMove => {
            format!("repeat the move, or end it with `skep volume move{option} {volume} {machine}`")
        }
        ReadingKind::UnfinishedRecovery => format!("complete it with `skep swarm recover{option}`"),
        _ => format!("repair it with `skep up{option}`"),
    }
}
