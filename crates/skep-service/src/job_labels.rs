//! The labels that mark a service as a scheduled or one-off job.

use serde_json::Value;
pub use skep_node::schedule::is_scheduled;
pub(crate) use skep_node::{
    RUN_LABEL,
    schedule::{CLAIM_LABEL, RULE_LABEL},
};

use crate::api::ServiceSpec;

/// The service label with the cron expression.
pub(crate) const CRON_LABEL: &str = "skep.schedule";
pub(crate) const ZONE_LABEL: &str = "skep.schedule.timezone";

/// Returns whether the JSON of a `ServiceSpec` is that of a scheduled job.
pub fn has_schedule(spec: &Value) -> bool {
    spec["Labels"][RULE_LABEL].is_string()
}

/// Removes what runs have changed in a job's specification, so that a service with it starts no task. Other
/// specifications stay as they are.
pub fn forget_runs(spec: &mut Value) {
    if has_schedule(spec) {
        spec["Mode"] = serde_json::json!({"Replicated": {"Replicas": 0}});
        spec["Labels"][CLAIM_LABEL] = "0".into();
    }
}

/// Returns whether a service is the temporary one of a one-off command.
pub fn is_one_off(spec: &ServiceSpec) -> bool {
    spec.labels.contains_key(RUN_LABEL)
}

/// Returns whether a service is a job of any kind, whose interrupted run skep must not repeat.
pub fn is_any_job(spec: &ServiceSpec) -> bool {
    spec.mode.is_job() || is_scheduled(spec) || is_one_off(spec)
}
