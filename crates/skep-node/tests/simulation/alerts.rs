//! Days in the life of a cluster, and the messages that its user gets.

mod cluster;

use jiff::SignedDuration;
use skep_node::alerts::watcher::Refusal;

use self::cluster::{BACKUP, Cluster, DB, Health, QUEUE, WEB};

const DAY: i64 = 24 * 60;

const NOTHING: [&str; 0] = [];

fn start_cluster(managers: usize, workers: usize) -> Cluster {
    let mut cluster = Cluster::new(managers, workers);
    assert_eq!(cluster.pass(30), NOTHING);
    cluster
}

/// Returns the first line of each message.
fn list_headlines(messages: Vec<String>) -> Vec<String> {
    messages.iter().map(|text| text.lines().next().unwrap().into()).collect()
}

#[track_caller]
fn assert_one(messages: Vec<String>, start: &str, end: &str) {
    let headlines = list_headlines(messages);
    assert!(
        matches!(&headlines[..], [one] if one.starts_with(start) && one.ends_with(end)),
        "{headlines:#?}"
    );
}

#[test]
fn a_healthy_week_sends_nothing() {
    let mut cluster = start_cluster(3, 0);
    for day in 0..7 {
        for app in [WEB, DB] {
            cluster.deploy(app, Health::Starting);
            assert_eq!(
                cluster.pass(if app == WEB { 8 } else { 1 }),
                NOTHING,
                "a slow pull, and a restart"
            );
            cluster.set_health(app, Health::Good);
            assert_eq!(cluster.pass(10), NOTHING);
        }
        cluster.kill(day % 3);
        assert_eq!(cluster.pass(1), NOTHING);
        cluster.start(day % 3);
        cluster.set_health(WEB, Health::Crashing(6));
        assert_eq!(cluster.pass(1), NOTHING, "it waits for its database");
        cluster.set_health(WEB, Health::Good);
        assert_eq!(cluster.pass(DAY - 31), NOTHING);
    }
    assert!(cluster.heartbeats.abs_diff(7 * 24 * 60 + 30) < 15, "{}", cluster.heartbeats);
}

#[test]
fn a_dead_host_is_one_message_with_a_reminder_each_day() {
    let mut cluster = start_cluster(1, 2);
    cluster.kill(2);
    let expected = "Alert: node web3 is down\n\
        https://shop.example answers 500 from shop_web\n\
        shop_db runs 0 of 1 tasks: no suitable node\n\
        shop_queue runs 0 of 1 tasks: no suitable node\n\
        Since 2027-01-04 12:30 UTC\n\
        Run: skep --name prod status";
    assert_eq!(cluster.pass(5), [expected]);
    let reminders = cluster.pass(2 * DAY);
    assert!(
        reminders[0].contains("the backup of 2027-01-05 03:00 UTC has failed"),
        "{reminders:?}"
    );
    assert_eq!(list_headlines(reminders), ["Reminder: node web3 is down"; 2]);
    cluster.start(2);
    assert_eq!(cluster.pass(60), ["Recovery: Over after 2 days: node web3 is down"]);
}

#[test]
fn each_host_of_each_cluster_can_die() {
    for (managers, workers) in [(1, 1), (1, 3), (2, 1), (3, 0), (3, 2)] {
        for host in 0..managers + workers {
            let mut cluster = start_cluster(managers, workers);
            cluster.kill(host);
            let messages = cluster.pass(5);
            let name = format!("web{}", host + 1);
            assert!(
                list_headlines(messages.clone()).concat().contains(&name),
                "{name} of {managers}: {messages:?}"
            );
            assert_one(messages, "Alert: ", "");
            assert_eq!(cluster.pass(120), NOTHING);
            cluster.start(host);
            assert_one(cluster.pass(60), "Recovery: Over after 2 h: ", "");
        }
    }
}

#[test]
fn an_incident_outlives_its_sender_and_the_quorum() {
    let mut cluster = start_cluster(3, 1);
    cluster.set_health(QUEUE, Health::Crashing(6));
    assert_one(
        cluster.pass(5),
        "Alert: shop_queue is in a crash loop: task: non-zero exit (1)",
        "",
    );
    cluster.kill(0);
    cluster.kill(1);
    assert_one(
        cluster.pass(60),
        "Alert: the swarm has no leader, and web3 gets no answer from web1, web2",
        "",
    );
    cluster.start(0);
    cluster.start(1);
    assert_one(cluster.pass(60), "Recovery: ", "web1, web2");
    cluster.deploy(QUEUE, Health::Starting);
    assert_eq!(cluster.pass(10), NOTHING, "the fix may still fail");
    cluster.set_health(QUEUE, Health::Good);
    assert_one(cluster.pass(5), "Recovery: ", "crash loop: task: non-zero exit (1)");
}

#[test]
fn both_sides_of_a_partition_end_their_messages() {
    let mut cluster = start_cluster(1, 2);
    cluster.cut_off(1);
    let mut alerts = list_headlines(cluster.pass(30));
    alerts.sort();
    assert_eq!(
        alerts,
        ["Alert: node web2 is down", "Alert: the only manager, web1, does not answer web2"]
    );
    cluster.start(1);
    let recoveries = cluster.pass(60);
    assert!(
        recoveries.len() == 2 && recoveries.iter().all(|one| one.starts_with("Recovery")),
        "{recoveries:?}"
    );
}

#[test]
fn a_host_that_was_offline_does_not_report_its_own_outage() {
    for host in 0..4 {
        let mut cluster = start_cluster(3, 1);
        cluster.cut_off(host);
        cluster.hosts[host].has_internet = false;
        assert_one(cluster.pass(30), &format!("Alert: node web{} is down", host + 1), "");
        cluster.start(host);
        cluster.hosts[host].has_internet = true;
        assert_one(cluster.pass(60), "Recovery: ", "is down");
    }
}

#[test]
fn each_kind_of_trouble_has_one_message_and_one_all_clear() {
    type Edit = fn(&mut Cluster);
    let cases: [(Edit, i64, &str); 10] = [
        (
            |one| one.set_health(WEB, Health::Broken),
            5,
            "https://shop.example answers 500 from shop_web",
        ),
        (|one| one.deploy(WEB, Health::Crashing(6)), 5, "shop_web is in a crash loop"),
        (|one| one.set_health(DB, Health::Crashing(6)), 5, "shop_db is in a crash loop"),
        (|one| one.set_health(QUEUE, Health::Crashing(240)), 16, "shop_queue is in a crash loop"),
        (|one| one.deploy(QUEUE, Health::Starting), 20, "shop_queue runs 0 of 1 tasks"),
        (|one| one.hosts[1].disk = 91, 5, "the disk of web2 is 91 % full, with 9216 MB free"),
        (
            |one| {
                one.hosts[1].disk = 100;
                one.set_health(DB, Health::Crashing(6));
            },
            5,
            "the disk of web2 is 100 % full",
        ),
        (
            |one| {
                one.hosts[1].killed = Some("shop_db");
                one.set_health(DB, Health::Crashing(6));
            },
            5,
            "a process of shop_db was killed on web2 for lack of memory",
        ),
        (
            |one| one.set_health(BACKUP, Health::Crashing(0)),
            15 * 60,
            "the backup of 2027-01-05 03:00 UTC has failed",
        ),
        (
            |one| one.set_health(BACKUP, Health::Broken),
            15 * 60,
            "the backup was due at 2027-01-05 03:00 UTC, and has not run",
        ),
    ];
    for (edit, minutes, headline) in cases {
        let mut cluster = start_cluster(1, 1);
        edit(&mut cluster);
        assert_one(cluster.pass(minutes), &format!("Alert: {headline}"), "");
        cluster.hosts[1].disk = cluster.hosts[1].disk.min(88);
        assert_eq!(cluster.pass(60), NOTHING, "{headline}");
        cluster.hosts[1].disk = 40;
        cluster.hosts[1].killed = None;
        [DB, WEB, QUEUE, BACKUP].into_iter().for_each(|app| cluster.set_health(app, Health::Good));
        assert_one(cluster.pass(60), "Recovery: ", "");
    }
}

#[test]
fn a_certificate_that_is_not_renewed_is_reported_a_week_ahead() {
    let mut cluster = start_cluster(1, 0);
    cluster.certificate = cluster.now + SignedDuration::from_hours(7 * 24 + 1);
    assert_eq!(cluster.pass(60), NOTHING);
    assert_one(
        cluster.pass(5),
        "Alert: the certificate of shop.example on web1 is not renewed",
        "6 days",
    );
}

#[test]
fn a_dead_host_hides_no_later_trouble_and_no_service_that_stays_down() {
    let mut cluster = start_cluster(1, 2);
    cluster.kill(1);
    assert_one(cluster.pass(60), "Alert: node web2 is down", "");
    cluster.set_health(QUEUE, Health::Crashing(6));
    assert_one(cluster.pass(5), "Alert: shop_queue is in a crash loop", "");

    let mut cluster = start_cluster(1, 2);
    cluster.kill(2);
    assert_one(cluster.pass(60), "Alert: node web3 is down", "");
    cluster.start(2);
    cluster.set_health(DB, Health::Crashing(6));
    let messages = cluster.pass(60);
    assert!(messages[0].contains("Not recovered yet:\n"), "{messages:?}");
    assert_one(messages[1..].into(), "Alert: shop_db is in a crash loop", "");
}

#[test]
fn a_client_that_notices_a_dead_database_late_belongs_to_its_host() {
    let mut cluster = start_cluster(1, 2);
    cluster.move_app(QUEUE, 1);
    cluster.kill(2);
    assert_one(cluster.pass(15), "Alert: node web3 is down", "");
    cluster.set_health(QUEUE, Health::Crashing(6));
    assert_eq!(cluster.pass(60), NOTHING);
    cluster.start(2);
    cluster.set_health(QUEUE, Health::Good);
    assert_one(cluster.pass(60), "Recovery: ", "node web3 is down");
}

#[test]
fn a_site_that_fails_later_is_not_hidden_by_an_open_alert() {
    for is_symptom in [false, true] {
        let mut cluster = start_cluster(1, 2);
        cluster.hosts[0].killed = Some("shop_web");
        if is_symptom {
            cluster.kill(1);
        }
        assert_one(cluster.pass(60), "Alert: ", "");
        cluster.set_health(WEB, Health::Broken);
        assert_eq!(cluster.pass(1), NOTHING);
        cluster.set_health(WEB, Health::Good);
        assert_eq!(cluster.pass(10), NOTHING, "a short failure is not reported");
        cluster.set_health(WEB, Health::Broken);
        let messages = cluster.pass(5);
        assert!(matches!(&messages[..], [one] if one.contains("answers 500")), "{messages:?}");
        assert_eq!(cluster.pass(60), NOTHING);
    }
}

#[test]
fn a_receiver_that_was_down_gets_all_messages_in_order() {
    for retry_after in [None, Some(SignedDuration::from_mins(30))] {
        let mut cluster = start_cluster(1, 2);
        cluster.refusal = Some(Refusal { reason: "429".into(), retry_after });
        cluster.set_health(WEB, Health::Broken);
        cluster.pass(60);
        cluster.set_health(WEB, Health::Good);
        cluster.pass(60);
        assert!(
            cluster.requests < if retry_after.is_some() { 6 } else { 90 },
            "{}",
            cluster.requests
        );
        cluster.refusal = None;
        let purposes = Vec::from_iter(cluster.pass(60).iter().map(|one| one[..5].to_owned()));
        assert_eq!(purposes, ["Alert", "Recov"]);
    }
}

#[test]
fn a_sender_without_internet_hands_over() {
    let mut cluster = start_cluster(1, 1);
    cluster.hosts[0].has_internet = false;
    cluster.set_health(WEB, Health::Broken);
    assert_one(cluster.pass(10), "Alert: https://shop.example answers 500", "");
    assert_eq!(cluster.pass(60), NOTHING);
}

#[test]
fn a_copy_is_silent_even_without_its_manager() {
    let mut cluster = Cluster::new(1, 1);
    cluster.is_copy = true;
    cluster.set_health(WEB, Health::Broken);
    cluster.pass(60);
    cluster.kill(0);
    cluster.pass(60);
    assert_eq!((cluster.requests, cluster.heartbeats), (0, 0));
}
