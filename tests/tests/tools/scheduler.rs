//! Runs the scheduler's `due.sh` with BusyBox, and compares it with the times that skep computes.

use std::collections::BTreeSet;

use jiff::{Timestamp, ToSpan as _};
use proptest::{prelude::*, test_runner::RngSeed};
use skep_process::Program;
use skep_service::schedule::Schedule;
use tokio_util::sync::CancellationToken;

/// Changes of the clocks: by one hour, at midnight, by half an hour and by two hours. Then a leap day.
const NIGHTS: [(&str, &str); 9] = [
    ("Europe/Berlin", "2027-03-28T01:00Z"),
    ("Europe/Berlin", "2027-10-31T01:00Z"),
    ("America/Santiago", "2027-04-04T03:00Z"),
    ("America/Santiago", "2027-09-05T04:00Z"),
    ("America/St_Johns", "2027-11-07T04:30Z"),
    ("Australia/Lord_Howe", "2027-04-03T15:00Z"),
    ("Australia/Lord_Howe", "2027-10-02T15:30Z"),
    ("Antarctica/Troll", "2027-10-31T01:00Z"),
    ("Asia/Tokyo", "2040-02-29T15:00Z"),
];

#[tokio::main(flavor = "current_thread")]
async fn ask_script(schedule: &Schedule, now: Timestamp) -> Option<Timestamp> {
    let script = concat!(
        "awk() { busybox awk \"$@\"; }\n",
        include_str!("../../../crates/skep-deploy/src/scheduler/due.sh")
    );
    let sh = Program::new("busybox").args(["sh", "-c", script, "sh", &now.as_second().to_string()]);
    let output = sh.args(schedule.to_rule().split(' ')).run(&CancellationToken::new()).await;
    let due: i64 = output.unwrap().text().trim().parse().unwrap();
    (due > 0).then(|| Timestamp::from_second(due).unwrap())
}

#[test]
fn a_fixed_time_runs_once_when_the_clocks_change() {
    let schedule = Schedule::parse("30 2 * * *", Some("Europe/Berlin")).unwrap();
    for (evening, expected) in
        [("2027-03-27T22:00Z", "2027-03-28T01:00Z"), ("2027-10-30T22:00Z", "2027-10-31T00:30Z")]
    {
        let ticks = evening.parse::<Timestamp>().unwrap().series(10.minutes()).take(42);
        let runs = BTreeSet::from_iter(ticks.filter_map(|now| ask_script(&schedule, now)));
        assert_eq!(runs, [expected.parse().unwrap()].into());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(5), ..ProptestConfig::default() })]

    #[test]
    fn the_script_finds_the_last_time_of_the_past_hour(
        cron in r"([0-5]?[089]|\*/[1-3]5) (\*|[0-3]|23,0-2|\*/2) (\* \* \*|\* \* [06]|1-4,29 2-9 \*|28,31 \* sat)",
        (zone, night) in prop::sample::select(&NIGHTS[..]),
        minutes in -60..180_i32,
    ) {
        let schedule = Schedule::parse(&cron, Some(zone)).unwrap();
        let now = night.parse::<Timestamp>().unwrap() + minutes.minutes();
        let expected = schedule.find_last_due(now).filter(|due| *due > now - 1.hour());
        prop_assert_eq!(ask_script(&schedule, now), expected);
    }
}
