//! What `skep status` adds on a terminal: the services with their URLs, the deployed revisions, and the last backup.

use std::{collections::BTreeSet, time::SystemTime};

use futures_util::future::join_all;
use jiff::Timestamp;
use skep_cluster::{
    Cluster, ClusterError,
    connect::{nodes::SwarmAccess, urls::ServiceUrl},
    revisions::{Outcome, Revision, list_revisions},
    state::readings::read_last_backup,
};
use skep_model::natural;
use skep_service::{
    OWN_STACKS,
    api::{Mode, NAMESPACE_LABEL, Service, Task, TaskState},
    schedule::is_scheduled,
};
use tokio_util::sync::CancellationToken;

use crate::{screens::ago, table::Table};

/// Returns the text below the table of machines. It is empty for a swarm without services.
///
/// # Errors
/// [`ClusterError`] if no manager lists the services.
pub async fn describe_swarm(
    cluster: &Cluster,
    cancel: &CancellationToken,
) -> Result<String, ClusterError> {
    let (_observation, access) = SwarmAccess::of_cluster(cluster, cancel).await?.observe(&[]);
    let cluster = access.cluster.as_ref().unwrap_or(cluster);
    let client = access.services();
    let (services, tasks) = tokio::try_join!(client.list(cancel), client.tasks(&[], cancel))?;
    if services.is_empty() {
        return Ok(String::new());
    }
    let stacks = BTreeSet::from_iter(services.iter().filter_map(find_stack));
    let stacks = Vec::from_iter(stacks.into_iter().filter(|stack| !OWN_STACKS.contains(stack)));
    let now = cluster.home().now();
    let (urls, histories, backup) = tokio::join!(
        Box::pin(cluster.list_urls(&stacks, cancel)),
        join_all(stacks.iter().map(|stack| list_revisions(&access, stack, now, cancel))),
        read_last_backup(cluster, &access.manager, &services, cancel),
    );
    let mut text = format!("\n{}\n", render_services(&services, &tasks, &urls?));
    for (stack, history) in stacks.iter().zip(histories) {
        let revision = history.map_or(Some("revision unknown".into()), |all| {
            Some(describe_revision(all.last()?, now))
        });
        text.extend(revision.map(|revision| format!("Stack {stack}: {revision}\n")));
    }
    let backup = backup.unwrap_or_default().map_or("unknown".into(), |reading| reading.text);
    Ok(format!("{text}Last backup: {backup}\n"))
}

fn find_stack(service: &Service) -> Option<&str> {
    service.spec.labels.get(NAMESPACE_LABEL).map(String::as_str)
}

/// Each of skep's own stacks has one line, after the user's services.
fn render_services(services: &[Service], tasks: &[Task], urls: &[ServiceUrl]) -> Table<3> {
    let mut table = Table::new(["SERVICE", "TASKS", "URL"]);
    let mut users = Vec::from_iter(
        services
            .iter()
            .filter(|one| find_stack(one).is_none_or(|stack| !OWN_STACKS.contains(&stack))),
    );
    users.sort_by(|one, other| natural(&one.spec.name, &other.spec.name));
    for service in users {
        let own = urls.iter().filter(|one| one.service == service.spec.name);
        let own = own
            .map(|one| format!("{}{}", one.url, if one.is_late() { " (no answer)" } else { "" }));
        table.row([
            service.spec.name.clone(),
            count_tasks(&[service], tasks),
            Vec::from_iter(own).join(", "),
        ]);
    }
    for stack in OWN_STACKS {
        let own = Vec::from_iter(services.iter().filter(|one| find_stack(one) == Some(stack)));
        if !own.is_empty() {
            table.row([stack.into(), count_tasks(&own, tasks), String::new()]);
        }
    }
    table
}

/// `2/3`, `completed` or `scheduled`.
fn count_tasks(services: &[&Service], tasks: &[Task]) -> String {
    if services.iter().any(|one| is_scheduled(&one.spec)) {
        return "scheduled".into();
    }
    let own = Vec::from_iter(
        tasks.iter().filter(|task| services.iter().any(|one| one.id == task.service_id)),
    );
    let current =
        Vec::from_iter(own.iter().filter(|task| task.desired_state < TaskState::Shutdown));
    let running = current.iter().filter(|task| task.status.state == TaskState::Running).count();
    let newest = own.iter().max_by_key(|task| task.created_at);
    if running == 0 && newest.is_some_and(|task| task.status.state == TaskState::Complete) {
        return "completed".into();
    }
    let count_wanted = |service: &&Service| match service.spec.mode {
        Mode::Replicated { replicas } => replicas.unwrap_or(1),
        _ => current.iter().filter(|task| task.service_id == service.id).count() as u64,
    };
    format!("{running}/{}", services.iter().map(count_wanted).sum::<u64>())
}

/// `revision 7, deployed 2 hours ago by ann@laptop from commit 1a2b3c4`
fn describe_revision(revision: &Revision, now: SystemTime) -> String {
    let number = revision.number;
    let age = ago(Timestamp::from_second(revision.created.cast_signed()).ok(), now).to_lowercase();
    let mut text = match (revision.outcome, revision.returned_to) {
        (Outcome::Failed, Some(good)) => {
            format!("revision {good}, after revision {number} failed {age} ago")
        }
        (Outcome::Failed, None) => format!("revision {number}, which failed {age} ago"),
        (Outcome::Good, _) => format!("revision {number}, deployed {age} ago"),
        _ => format!("revision {number}, unconfirmed, deployed {age} ago"),
    };
    if revision.outcome != Outcome::Failed {
        text.extend(revision.deployer.as_ref().map(|deployer| format!(" by {deployer}")));
        let suffix = if revision.is_modified { "-dirty" } else { "" };
        text.extend(
            revision.commit.as_ref().map(|commit| format!(" from commit {commit:.7}{suffix}")),
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn own_stacks_have_one_line_and_jobs_no_count() {
        let names =
            ["skep-proxy_caddy", "skep-proxy_caddy-2", "shop_web", "shop_migrate", "shop_clean"];
        let mut services: [Service; 5] = names.map(|name| {
            let labels = json!({NAMESPACE_LABEL: name.split('_').next()});
            let spec =
                json!({"Name": name, "Labels": labels, "Mode": {"Replicated": {"Replicas": 1}}});
            from_value(json!({"ID": name, "Spec": spec})).unwrap()
        });
        services[4].spec.labels.insert("skep.schedule.rule".into(), "@daily".into());
        let tasks = [(0, "running", "running"), (2, "failed", "shutdown"), (3, "complete", "shutdown")].map(|(place, state, desired)| {
            from_value(json!({"ServiceID": names[place], "Status": {"State": state}, "DesiredState": desired})).unwrap()
        });
        let text = render_services(&services, &tasks, &[]).to_string();
        let expected = "SERVICE TASKS URL shop_clean scheduled shop_migrate completed shop_web 0/1 skep-proxy 1/2";
        assert_eq!(Vec::from_iter(text.split_whitespace()).join(" "), expected);
    }
}
