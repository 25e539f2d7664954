//! Restart policy, update settings and health check, with the defaults that the docker CLI adds as
//! soon as one of several options is set.

use serde_json::{Value, json};

use crate::spec::{
    SpecError,
    command::Command,
    json::{ensure_object, set_if_some},
    options::{Health, Restart, Rollout},
    value::Span,
};

/// The default restart delay, and the default time to monitor a new task. Source: swarmkit
/// `api/defaults/service.go`.
const FIVE_SECONDS: i64 = 5_000_000_000;

pub(super) fn write_restart(task: &mut Value, asked: &Restart, command: Command) {
    if !asked.is_asked() {
        return;
    }
    if task["RestartPolicy"].is_null() {
        task["RestartPolicy"] = match command {
            // For stacks, only send the file's values. The engine adds the defaults.
            Command::Stack => json!({}),
            _ => json!({ "Condition": "any", "Delay": FIVE_SECONDS, "MaxAttempts": 0 }),
        };
    }
    let policy = &mut task["RestartPolicy"];
    set_if_some(policy, "Condition", asked.condition.clone());
    set_if_some(policy, "Delay", to_nanoseconds(asked.delay));
    set_if_some(policy, "MaxAttempts", asked.max_attempts);
    set_if_some(policy, "Window", to_nanoseconds(asked.window));
}

pub(super) fn write_rollout(spec: &mut Value, key: &str, asked: &Rollout, command: Command) {
    if !asked.is_asked() {
        return;
    }
    if spec[key].is_null() {
        spec[key] = match command {
            // Go's zero values of fields that are always sent.
            Command::Stack => json!({ "Parallelism": 1, "MaxFailureRatio": 0, "Order": "" }),
            _ => json!({
                "Parallelism": 1,
                "FailureAction": "pause",
                "Monitor": FIVE_SECONDS,
                "MaxFailureRatio": 0.0,
                "Order": "stop-first",
            }),
        };
    }
    let config = &mut spec[key];
    set_if_some(config, "Parallelism", asked.parallelism);
    set_if_some(config, "Delay", to_nanoseconds(asked.delay));
    set_if_some(config, "Monitor", to_nanoseconds(asked.monitor));
    set_if_some(config, "FailureAction", asked.failure_action.clone());
    set_if_some(config, "MaxFailureRatio", asked.max_failure_ratio.map(|ratio| ratio.as_f64()));
    set_if_some(config, "Order", asked.order.clone());
}

pub(super) fn write_health(
    container: &mut Value,
    asked: &Health,
    command: Command,
) -> Result<(), SpecError> {
    if asked.none {
        // For a new service, 0 retries is the same as unset.
        let retries = asked.retries.filter(|&retries| retries > 0 || command != Command::Create);
        if (Health { retries, ..asked.clone() }).is_asked() {
            let (one, other) = ("--no-healthcheck", "--health-*");
            return Err(SpecError::Excludes { one, other });
        }
        container["Healthcheck"] = json!({ "Test": ["NONE"] });
    }
    if asked.none || !asked.is_asked() {
        return Ok(());
    }
    let check = ensure_object(container, "Healthcheck");
    if check["Test"][0] == "NONE" {
        check["Test"] = Value::Null;
    }
    set_if_some(check, "Test", asked.test.clone());
    set_if_some(check, "Interval", to_nanoseconds(asked.interval.map(|span| span.0)));
    set_if_some(check, "Timeout", to_nanoseconds(asked.timeout.map(|span| span.0)));
    set_if_some(check, "Retries", asked.retries);
    set_if_some(check, "StartPeriod", to_nanoseconds(asked.start_period.map(|span| span.0)));
    set_if_some(check, "StartInterval", to_nanoseconds(asked.start_interval.map(|span| span.0)));
    let is_empty = |test: &Value| test.as_array().is_none_or(Vec::is_empty);
    if is_empty(&check["Test"])
        && let Some(check) = check.as_object_mut()
    {
        check.shift_remove("Test");
    }
    Ok(())
}

pub(super) fn to_nanoseconds(span: Option<Span>) -> Option<i64> {
    span.map(Span::as_nanoseconds)
}
