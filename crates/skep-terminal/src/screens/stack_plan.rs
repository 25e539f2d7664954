//! Preview of a stack deployment: `+` created, `~` updated with its fields, `=` unchanged, `-`
//! obsolete.

use std::fmt::Write as _;

use serde_json::{Value, json};
use skep_service::stack::{Action, Change, Plan, Step};

use super::change_words::{MAX_WIDTH, describe_changes, wrap_line};

/// The plan with a line per object and field; without `all`, unchanged objects are omitted.
/// `prune`: obsolete objects are removed.
pub fn format_plan(plan: &Plan, all: bool, prune: bool) -> String {
    let mut text = String::new();
    for step in &plan.steps {
        // Writing to a string cannot fail.
        let _ = write_step(&mut text, step, all, prune);
    }
    text
}

/// As [`format_plan`], with the changes of an object in words on its line.
pub fn format_in_words(plan: &Plan, all: bool, prune: bool) -> String {
    let mut text = String::new();
    for step in &plan.steps {
        // Writing to a string cannot fail.
        let _ = match step.action {
            Action::Update(_) => writeln!(text, "{}", describe_in_words("~", step)),
            _ => write_step(&mut text, step, all, prune),
        };
    }
    text
}

/// Describes a step that changes something as it begins: `Updating service shop_web: new image`.
pub fn announce_step(step: &Step) -> Option<String> {
    let verb = match step.action {
        Action::Create => "Creating",
        Action::Update(_) => "Updating",
        Action::Prune => "Removing",
        Action::Keep => return None,
    };
    Some(describe_in_words(verb, step))
}

fn describe_in_words(verb: &str, Step { kind, name, action, .. }: &Step) -> String {
    let mut line = format!("{verb} {kind} {name}");
    if let Action::Update(changes) = action {
        line = format!("{line}: {}", describe_changes(changes).join(", "));
    }
    wrap_line(&line, MAX_WIDTH).join("\n")
}

/// The plan as JSON: each object's action and changed fields, without secrets.
pub fn to_json(plan: &Plan, prune: bool) -> Vec<Value> {
    let step = |step @ Step { kind, name, action, .. }: &Step| {
        let changes = match action {
            Action::Update(changes) => changes.as_slice(),
            _ => &[],
        };
        let changes = changes.iter().map(Change::masked);
        let changes = changes
            .map(|Change { field, old, new }| json!({ "field": field, "old": old, "new": new }));
        let action = match action {
            Action::Create => "create",
            Action::Update(_) => "update",
            Action::Prune if prune || step.is_old_version() => "remove",
            Action::Keep | Action::Prune => "keep",
        };
        let changes = changes.collect::<Vec<_>>();
        json!({ "kind": kind.to_string(), "name": name, "action": action, "changes": changes })
    };
    plan.steps.iter().map(step).collect()
}

/// The numbers of deployed objects. It omits removed ones.
pub fn summarize_actions<'a>(actions: impl Iterator<Item = &'a Action>) -> String {
    let (mut created, mut updated, mut unchanged) = (0, 0, 0);
    for action in actions {
        match action {
            Action::Create => created += 1,
            Action::Update(_) => updated += 1,
            Action::Keep => unchanged += 1,
            Action::Prune => {}
        }
    }
    format!("{created} created, {updated} updated, {unchanged} unchanged\n")
}

/// docker's line for a step.
pub fn describe_step(step: &Step) -> String {
    let Step { kind, name, action, id, .. } = step;
    let id = id.as_ref().map(|id| format!(" (id: {id})")).unwrap_or_default();
    match action {
        Action::Create => format!("Creating {kind} {name}\n"),
        Action::Update(_) => format!("Updating {kind} {name}{id}\n"),
        Action::Keep => format!("Unchanged {kind} {name}{id}\n"),
        Action::Prune => format!("Removing {kind} {name}\n"),
    }
}

fn write_step(text: &mut String, step: &Step, all: bool, prune: bool) -> std::fmt::Result {
    let Step { kind, name, action, .. } = step;
    match action {
        Action::Create => writeln!(text, "+ {kind} {name}"),
        Action::Keep if !all => Ok(()),
        Action::Keep => writeln!(text, "= {kind} {name}"),
        Action::Prune if prune || step.is_old_version() => writeln!(text, "- {kind} {name}"),
        Action::Prune => writeln!(text, "- {kind} {name} (kept without --prune)"),
        Action::Update(changes) => {
            writeln!(text, "~ {kind} {name}")?;
            let mut entries = changes.iter().flat_map(Change::entries);
            entries.try_for_each(|change| writeln!(text, "    {change}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use skep_service::Kind;

    use super::*;

    fn change(field: &str, old: Option<Value>, new: Option<Value>) -> Change {
        Change { field: field.into(), old, new }
    }

    fn plan() -> Plan {
        let changes = vec![
            change("Image", Some(json!("a:1")), Some(json!("a:2"))),
            change("Env", None, Some(json!(["A=\u{1b}[2J", "x".repeat(200)]))),
            change("User", Some(json!("0")), None),
        ];
        let step = |kind, name: &str, action| Step::new(kind, name, action);
        Plan {
            stack: "s".into(),
            steps: vec![
                step(Kind::Network, "s_default", Action::Keep),
                step(Kind::Secret, "s_pw", Action::Create),
                step(Kind::Service, "s_web", Action::Update(changes)),
                step(Kind::Service, "s_old", Action::Prune),
            ],
            warnings: Vec::new(),
        }
    }

    #[test]
    fn a_plan_is_read_from_its_signs() {
        insta::assert_snapshot!(format_plan(&plan(), true, true), @r#"
        = network s_default
        + secret s_pw
        ~ service s_web
            ~ Image: "a:1" → "a:2"
            + Env: ["A=\u001b[2J","xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx…
            - User: "0"
        - service s_old
        "#);
    }

    #[test]
    fn in_words_each_object_has_one_line() {
        insta::assert_snapshot!(format_in_words(&plan(), false, true).replace(&"x".repeat(200), "X"), @r"
        + secret s_pw
        ~ service s_web: new image a:2, variable A added, variable
            X
            added, user changed
        - service s_old
        ");
        let announced: Vec<_> = plan().steps.iter().filter_map(announce_step).collect();
        assert_eq!(
            [&announced[0], &announced[2]],
            ["Creating secret s_pw", "Removing service s_old"]
        );
    }

    #[test]
    fn a_program_reads_what_is_done() {
        let steps = to_json(&plan(), true);
        let actions: Vec<_> = steps.iter().map(|step| step["action"].as_str().unwrap()).collect();
        assert_eq!(actions, ["keep", "create", "update", "remove"]);
        assert_eq!(steps[2]["changes"][0], json!({ "field": "Image", "old": "a:1", "new": "a:2" }));
        assert_eq!(to_json(&plan(), false)[3]["action"], "keep");
    }

    #[test]
    fn before_a_deployment_only_what_changes_is_shown() {
        insta::assert_snapshot!(format_plan(&plan(), false, false), @r#"
        + secret s_pw
        ~ service s_web
            ~ Image: "a:1" → "a:2"
            + Env: ["A=\u001b[2J","xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx…
            - User: "0"
        - service s_old (kept without --prune)
        "#);
    }
}
