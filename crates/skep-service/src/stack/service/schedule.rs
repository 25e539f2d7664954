//! The extension key `x-skep-schedule`, which turns a service into a [scheduled job](crate::schedule).

use serde_json::{Value, json};

use crate::{
    schedule::Schedule,
    stack::{
        reader::{Cursor, no_explanation},
        yaml::Content,
    },
};

const CRON_EXAMPLE: &str = "for example, \"0 3 * * *\" runs at 03:00 every day";

/// Writes the schedule at `cursor` to the specification of `service`.
pub(super) fn add_schedule(cursor: &Cursor<'_>, service: &Cursor<'_>, spec: &mut Value) {
    let mode = &spec["Mode"];
    let count = mode["Replicated"]["Replicas"].as_u64();
    let count = count.or(mode["ReplicatedJob"]["TotalCompletions"].as_u64());
    if mode.get("Global").or(mode.get("GlobalJob")).is_some()
        || count.is_some_and(|count| count != 1)
    {
        let fix = "remove `deploy.mode` and `deploy.replicas`";
        cursor.report::<()>("a scheduled job runs exactly one task", fix);
    }
    if service.node.get("x-skep-https").is_some_and(|route| !route.is_null()) {
        cursor.report::<()>("a scheduled job cannot have a host name", "remove `x-skep-https`");
    }
    let policy = &mut spec["TaskTemplate"]["RestartPolicy"];
    if !policy.is_null() && policy["Condition"] != "none" {
        cursor.note("a scheduled job is never restarted, so its restart policy has no effect");
    }
    *policy = json!({"Condition": "none"});
    spec["UpdateConfig"] = json!({"Parallelism": 1, "FailureAction": "continue"});
    if let Some(schedule) = parse_schedule(cursor) {
        schedule.write_to(spec);
    }
}

fn parse_schedule(cursor: &Cursor<'_>) -> Option<Schedule> {
    if !matches!(cursor.node.content, Content::Map(_)) {
        return parse_cron(cursor);
    }
    let mut fields = cursor.fields()?;
    let cron = fields.take("cron");
    let zone = fields.take("timezone");
    fields.end(no_explanation);
    let Some(cron) = cron else { return cursor.report("missing `cron`", CRON_EXAMPLE) };
    let in_utc = parse_cron(&cron)?;
    let Some(zone) = zone else { return Some(in_utc) };
    Schedule::parse(&cron.text()?, Some(&zone.text()?)).map_or_else(
        |problem| zone.report(problem, "use a name such as Europe/Berlin or UTC"),
        Some,
    )
}

fn parse_cron(cursor: &Cursor<'_>) -> Option<Schedule> {
    Schedule::parse(&cursor.text()?, None)
        .map_or_else(|problem| cursor.report(problem, CRON_EXAMPLE), Some)
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, path::Path};

    use crate::{
        change::diff_specs,
        stack::{ComposeFile, Project, StackError},
    };

    fn load_job(value: &str) -> Result<Project, StackError> {
        let text = format!("services:\n a:\n  image: a\n  x-skep-schedule: {value}\n");
        let files = [ComposeFile { name: "compose.yaml".into(), text }];
        Project::load("shop", &files, Path::new("/"), &BTreeMap::new())
    }

    #[test]
    fn a_job_starts_no_task_and_its_runs_are_not_changes() {
        let project = load_job("{cron: 0 3 * * *, timezone: Europe/Berlin}").unwrap();
        assert_eq!(project.warnings, [""; 0]);
        let spec = &project.services[0].spec;
        assert_eq!(spec["Labels"]["skep.schedule.rule"], "0 3 - * * CET-1CEST,M3.5.0,M10.5.0/3");
        assert_eq!(spec["Mode"]["Replicated"]["Replicas"], 0);
        let mut started = spec.clone();
        started["Mode"]["Replicated"]["Replicas"] = 1.into();
        started["Labels"]["skep.schedule.claim"] = "1798761600 host".into();
        assert_eq!(diff_specs(&started, spec), []);
    }

    #[test]
    fn a_job_is_never_restarted() {
        let project = load_job("'@daily'\n  restart: always").unwrap();
        assert_eq!(project.services[0].spec["TaskTemplate"]["RestartPolicy"]["Condition"], "none");
        assert!(project.warnings[0].contains("never restarted"));
    }

    #[test]
    fn an_invalid_schedule_is_refused_with_its_line() {
        for (value, line, expected) in [
            ("0 24 * * *", 4, "the hour must be"),
            ("\n   cron: 0 3 * * *\n   timezone: Berlin", 6, "unknown time zone"),
            ("\n   cron: 0 3 * * *\n   zone: UTC", 6, "zone"),
            ("{timezone: UTC}", 4, "missing `cron`"),
            ("'@daily'\n  deploy: {replicas: 2}", 4, "exactly one task"),
            ("'@daily'\n  deploy: {mode: global-job}", 4, "exactly one task"),
            ("'@daily'\n  x-skep-https: {host: a.example, port: 80}", 4, "host name"),
        ] {
            let error = format!("{:?}", load_job(value).unwrap_err());
            assert!(
                error.contains(expected) && error.contains(&format!("line: {line}")),
                "{error}"
            );
        }
    }
}
