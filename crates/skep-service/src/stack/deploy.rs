//! `deploy` of a service: replicas, placement, resources, and update settings.

use std::collections::BTreeMap;

use super::{
    reader::{Cursor, Fields, no_explanation},
    unsupported::reservation_key,
};
use crate::{
    api::{EndpointMode, FailureAction, RestartCondition, UpdateOrder},
    spec::{
        Cpus, GenericResource, KeyValue, Label, Memory, NewMode, PositiveSpan, Preference, Ratio,
        Resources, Restart, Rollout, ServiceCreate, Span,
    },
};

/// Reads `deploy` into `service`.
pub(super) fn parse_deploy(cursor: &Cursor<'_>, service: &mut ServiceCreate) {
    let Some(mut fields) = cursor.fields() else { return };
    let options = &mut service.options;
    options.labels.extend(parse_labels(fields.take("labels")));
    let replicas = fields.take("replicas");
    let mode = fields
        .take_word("mode")
        .and_then(|cursor| cursor.word(&["replicated", "global", "replicated-job", "global-job"]));
    let mode = mode.as_deref().unwrap_or("replicated");
    options.replicas = replicas.as_ref().and_then(|cursor| cursor.integer::<u64>());
    service.mode = match mode {
        "global" => NewMode::Global,
        "global-job" => NewMode::GlobalJob,
        "replicated-job" => NewMode::ReplicatedJob,
        _ => NewMode::Replicated,
    };
    if let (NewMode::Global | NewMode::GlobalJob, Some(cursor)) = (service.mode, replicas) {
        let problem = format!("a service of mode {mode} has one task on each node");
        cursor.report::<()>(problem, "remove `replicas`, or use mode replicated");
    }
    let update = |cursor: Option<Cursor<'_>>| {
        cursor.and_then(|cursor| parse_rollout(&cursor)).unwrap_or_default()
    };
    options.update = update(fields.take("update_config"));
    options.rollback = update(fields.take("rollback_config"));
    let restart = fields.take("restart_policy").and_then(|cursor| parse_restart_policy(&cursor));
    options.restart = restart.unwrap_or_default();
    let resources = fields.take("resources").and_then(|cursor| self::parse_resources(&cursor));
    options.resources = resources.unwrap_or_default();
    if let Some(cursor) = fields.take("placement") {
        parse_placement(&cursor, service);
    }
    let endpoint_mode = fields.take_word("endpoint_mode");
    service.options.endpoint_mode =
        endpoint_mode.and_then(|cursor| cursor.api_in_any_case(EndpointMode::WORDS));
    fields.end(no_explanation);
}

/// A mapping of labels, sorted by name.
pub(super) fn parse_labels(cursor: Option<Cursor<'_>>) -> impl Iterator<Item = Label> {
    key_values(cursor).map(Label)
}

/// A mapping of strings, sorted by name.
pub(super) fn key_values(cursor: Option<Cursor<'_>>) -> impl Iterator<Item = KeyValue> {
    let pairs: BTreeMap<_, _> = cursor.and_then(|cursor| cursor.pairs()).unwrap_or_default();
    pairs.into_iter().map(|(key, value)| KeyValue { key, value })
}

/// A non-negative duration.
pub(super) fn parse_span(cursor: Option<Cursor<'_>>) -> Option<Span> {
    cursor?.parse::<PositiveSpan>().map(|span| span.0)
}

fn parse_rollout(cursor: &Cursor<'_>) -> Option<Rollout> {
    let mut fields = cursor.fields()?;
    let parallelism = fields.take("parallelism").and_then(|cursor| cursor.integer::<u64>());
    let delay = parse_span(fields.take("delay"));
    let action = fields.take_word("failure_action");
    let failure_action = action.and_then(|cursor| cursor.api(FailureAction::WORDS));
    let monitor = parse_span(fields.take("monitor"));
    let ratio = fields.take("max_failure_ratio").and_then(|cursor| cursor.parse::<Ratio>());
    let order = fields.take_word("order").and_then(|cursor| cursor.api(UpdateOrder::WORDS));
    fields.end(no_explanation);
    Some(Rollout {
        // An empty mapping has the same meaning.
        parallelism: parallelism.or(Some(1)),
        delay,
        monitor,
        failure_action,
        max_failure_ratio: ratio,
        order,
    })
}

/// `restart` of a service, in the format of `docker run --restart`; `restart_policy` takes
/// precedence.
pub(super) fn parse_restart(cursor: &Cursor<'_>) -> Option<Restart> {
    let text = cursor.text()?;
    let (name, most) = match text.split_once(':') {
        Some((name, most)) => (name, Some(most)),
        None => (text.as_str(), None),
    };
    let condition = match (name, most) {
        ("always" | "unless-stopped", None) => RestartCondition::Any,
        ("on-failure", _) => RestartCondition::OnFailure,
        // docker ignores this value, so the swarm would restart the task forever.
        ("no", None) => RestartCondition::None,
        _ => {
            let fix = "use no, always, unless-stopped, on-failure or on-failure:N";
            return cursor.report(format!("invalid restart policy `{text}`"), fix);
        }
    };
    let max_attempts = match most.map(str::parse::<u64>) {
        Some(Err(_)) => {
            return cursor.report(
                format!("invalid restart policy `{text}`"),
                "use a form like on-failure:3",
            );
        }
        // 0 means unlimited.
        other => other.and_then(Result::ok).filter(|most| *most > 0),
    };
    Some(Restart { condition: Some(condition), max_attempts, ..Restart::default() })
}

fn parse_restart_policy(cursor: &Cursor<'_>) -> Option<Restart> {
    let mut fields = cursor.fields()?;
    let condition = fields.take_word("condition");
    let restart = Restart {
        condition: condition.and_then(|cursor| cursor.api(RestartCondition::WORDS)),
        delay: parse_span(fields.take("delay")),
        max_attempts: fields.take("max_attempts").and_then(|cursor| cursor.integer()),
        window: parse_span(fields.take("window")),
    };
    fields.end(no_explanation);
    Some(restart)
}

fn parse_resources(cursor: &Cursor<'_>) -> Option<Resources> {
    let mut fields = cursor.fields()?;
    let mut resources = Resources::default();
    if let Some(mut fields) = fields.take("limits").and_then(|cursor| cursor.fields()) {
        (resources.limit_cpu, resources.limit_memory) = parse_amounts(&mut fields);
        resources.limit_pids = fields.take("pids").and_then(|cursor| cursor.integer());
        fields.end(no_explanation);
    }
    if let Some(mut fields) = fields.take("reservations").and_then(|cursor| cursor.fields()) {
        (resources.reserve_cpu, resources.reserve_memory) = parse_amounts(&mut fields);
        let generic = fields.take("generic_resources").and_then(|cursor| cursor.items());
        resources.generic =
            generic.into_iter().flatten().filter_map(|cursor| generic_of(&cursor)).collect();
        fields.end(reservation_key);
    }
    fields.end(no_explanation);
    Some(resources)
}

fn parse_amounts(fields: &mut Fields<'_>) -> (Option<Cpus>, Option<Memory>) {
    let cpus = fields.take_word("cpus").and_then(|cursor| cursor.parse());
    (cpus, fields.take("memory").and_then(|cursor| cursor.parse()))
}

fn generic_of(cursor: &Cursor<'_>) -> Option<GenericResource> {
    let mut fields = cursor.fields()?;
    let discrete = fields.take("discrete_resource_spec").and_then(|cursor| {
        let mut fields = cursor.fields()?;
        let kind = fields.take("kind").and_then(|cursor| cursor.text());
        let count = fields.take("value").and_then(|cursor| cursor.integer());
        fields.end(no_explanation);
        Some(GenericResource { kind: kind?, count: count? })
    });
    fields.end(no_explanation);
    discrete
}

fn parse_placement(cursor: &Cursor<'_>, service: &mut ServiceCreate) {
    let Some(mut fields) = cursor.fields() else { return };
    let options = &mut service.options;
    let constraints = fields.take("constraints").and_then(|cursor| cursor.texts());
    options.constraints = constraints.unwrap_or_default();
    let preference = |cursor: Cursor<'_>| {
        let mut fields = cursor.fields()?;
        let spread = fields.take("spread").and_then(|cursor| cursor.text());
        fields.end(no_explanation);
        Some(Preference { spread: spread? })
    };
    let preferences = fields.take("preferences").and_then(|cursor| cursor.items());
    options.placement_preferences =
        preferences.into_iter().flatten().filter_map(preference).collect();
    let most = fields.take("max_replicas_per_node");
    options.replicas_max_per_node = most.and_then(|cursor| cursor.integer());
    fields.end(no_explanation);
}
