//! `SKEP_LOG` and `SKEP_LOG_FILE`.

use skep_tests::Lab;

#[test]
fn the_log_goes_to_standard_error_and_obeys_its_filter() {
    let lab = Lab::without_machines();
    let doctor = |filter| lab.bare(["doctor"]).env("SKEP_LOG", filter).ends();
    let logged = doctor("debug").says("skep_cli: command doctor").says("request GET /_ping");
    assert!(!logged.stdout.contains("skep_cli"), "{logged}");
    for filter in ["", "info", "debug,skep_engine=off"] {
        let ran = doctor(filter);
        assert!(ran.code == logged.code && !ran.stderr.contains("request GET"), "{ran}");
    }
}

#[test]
fn a_log_that_cannot_work_is_refused() {
    let lab = Lab::without_machines();
    for filter in ["debgu", "hyper=trace", "skep=loud"] {
        lab.bare(["ls"]).env("SKEP_LOG", filter).exits(2).says("SKEP_LOG: invalid filter");
    }
    let unwritable = lab.bare(["ls"]).env("SKEP_LOG", "debug").env("SKEP_LOG_FILE", lab.files());
    unwritable.exits(2).says("SKEP_LOG_FILE: cannot open");
}
