//! `skep service ps`, `skep node ps` and `skep stack ps`: the output of `docker service ps`.

use std::time::SystemTime;

use serde_json::{Value, json};
use skep_service::{
    api::PublishedPort,
    rows::{TaskRow, familiar},
};
use unicode_width::UnicodeWidthChar as _;

use super::{
    list::List,
    units::{ago, capitalize_first},
};

/// Maximum width of an error, in terminal cells.
const ERROR_WIDTH: usize = 30;

/// The list.
pub const LIST: List = List {
    name: "tasks",
    of: "*task.taskContext",
    fields: &[
        ("ID", "ID"),
        ("Name", "NAME"),
        ("Image", "IMAGE"),
        ("Node", "NODE"),
        ("DesiredState", "DESIRED STATE"),
        ("CurrentState", "CURRENT STATE"),
        ("Error", "ERROR"),
        ("Ports", "PORTS"),
    ],
    table: "{{.ID}}\t{{.Name}}\t{{.Image}}\t{{.Node}}\t{{.DesiredState}}\t{{.CurrentState}}\t\
            {{.Error}}\t{{.Ports}}",
    raw: &[
        ("id", "ID"),
        ("name", "Name"),
        ("image", "Image"),
        ("node", "Node"),
        ("desired_state", "DesiredState"),
        ("current_state", "CurrentState"),
        ("error", "Error"),
        ("ports", "Ports"),
    ],
};

/// The fields of a line, with long texts truncated unless `whole`. In a `table`, older tasks with
/// the same name are indented.
pub fn row_fields(row: &TaskRow, whole: bool, table: bool, now: SystemTime) -> Value {
    let (id, image) = match whole {
        true => (row.id.to_string(), row.image.clone()),
        false => (row.id.short().to_owned(), familiar(&row.image)),
    };
    let state = capitalize_first(row.state.as_str());
    json!({
        "ID": id,
        "Name": if row.previous && table { format!(" \\_ {}", row.name) } else { row.name.clone() },
        "Image": image,
        "Node": row.node,
        "DesiredState": capitalize_first(row.desired.as_str()),
        "CurrentState": format!("{state} {} ago", ago(row.since, now).to_lowercase()),
        "Error": format_error(&row.error, whole),
        "Ports": row.ports.iter().map(format_port).collect::<Vec<_>>().join(","),
    })
}

fn format_error(text: &str, whole: bool) -> String {
    match text {
        "" => String::new(),
        text if whole => format!("\"{text}\""),
        text => format!("\"{}\"", truncate(text, ERROR_WIDTH)),
    }
}

/// Truncates a text with an ellipsis to a number of terminal cells.
fn truncate(text: &str, width: usize) -> String {
    // Combining characters count as one cell, as in docker.
    let cells = |letter: char| letter.width().unwrap_or(1).max(1);
    if text.chars().map(cells).sum::<usize>() <= width {
        return text.to_owned();
    }
    let mut used = 0;
    let fits = |letter: &char| {
        used += cells(*letter);
        used < width
    };
    text.chars().take_while(fits).chain(['…']).collect()
}

fn format_port(port: &PublishedPort) -> String {
    format!("*:{}->{}/{}", port.published_port, port.target_port, port.protocol)
}

/// A row as JSON.
pub fn row_json(row: &TaskRow) -> Value {
    json!({
        "id": row.id.as_str(),
        "name": row.name,
        "previous": row.previous,
        "service_id": row.service_id.as_str(),
        "slot": row.slot,
        "image": row.image,
        "node_id": row.node_id.as_str(),
        "node": row.node,
        "desired_state": row.desired.as_str(),
        "state": row.state.as_str(),
        "since": row.since.map(|since| since.to_string()),
        "error": row.error,
        "ports": row.ports.iter().map(format_port).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use skep_service::api::{Id, TaskState};

    use super::*;

    fn row(name: &str, previous: bool, state: TaskState, error: &str) -> TaskRow {
        let (id, service_id, node_id) = (Id::new("t".repeat(25)), Id::default(), Id::default());
        TaskRow {
            id,
            name: name.into(),
            service_id,
            slot: 1,
            previous,
            image: format!("nginx:1.26@sha256:{}", "0".repeat(64)),
            node_id,
            node: "worker1".into(),
            desired: TaskState::Running,
            state,
            since: Some(jiff::Timestamp::UNIX_EPOCH),
            error: error.into(),
            ports: Vec::new(),
        }
    }

    #[test]
    fn a_history_is_indented_and_an_error_cut() {
        let long = "starting container failed: no such file or directory";
        let published = PublishedPort {
            protocol: "tcp".into(),
            target_port: 80,
            published_port: 8080,
            publish_mode: "host".into(),
        };
        let rows = [
            TaskRow {
                ports: vec![published.clone(), published],
                ..row("web.1", false, TaskState::Running, "")
            },
            row("web.1", true, TaskState::Failed, long),
            row("web.1", true, TaskState::Rejected, "task: non-zero exit (1)"),
        ];
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(330);
        let table = |whole| {
            let fields = rows.iter().map(|row| row_fields(row, whole, true, now));
            LIST.table(&fields.collect::<Vec<_>>())
        };
        insta::assert_snapshot!(table(false), @r#"
        ID             NAME        IMAGE        NODE      DESIRED STATE   CURRENT STATE            ERROR                              PORTS
        tttttttttttt   web.1       nginx:1.26   worker1   Running         Running 5 minutes ago                                       *:8080->80/tcp,*:8080->80/tcp
        tttttttttttt    \_ web.1   nginx:1.26   worker1   Running         Failed 5 minutes ago     "starting container failed: no…"   
        tttttttttttt    \_ web.1   nginx:1.26   worker1   Running         Rejected 5 minutes ago   "task: non-zero exit (1)"          
        "#);
        let whole = table(true);
        assert!(whole.contains(long) && whole.contains("@sha256:"), "{whole}");
    }

    #[test]
    fn what_is_cut_has_its_width() {
        assert_eq!(truncate("abc", 3), "abc");
        assert_eq!(truncate("abcd", 3), "ab…");
        assert_eq!(truncate("日本語", 5), "日本…");
        assert_eq!(truncate("日本語", 4), "日…");
        assert_eq!(truncate("日本語", 6), "日本語");
    }
}
