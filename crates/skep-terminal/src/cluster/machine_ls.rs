//! docker-machine's list of machines, with its filters and formats.

mod filter;

use std::time::Duration;

use serde_json::{Value, json};
use skep_cluster::{Cluster, MachineRecord};
use skep_machine::DriverKind;
use skep_model::{MachineState, Role};
use skep_template::{ExecutionError, Template, Type};

pub use self::filter::MachineFilters;
use super::machine_inspect::host_options_to_json;
use crate::{
    columns::{DOCKER_MACHINE, align},
    format::ListFormat,
    screens::list::ListError,
};

/// docker-machine's type name for a line, used in errors.
const TYPE: &str = "commands.HostListItem";

/// The state of a machine whose driver or engine did not respond in time.
pub const TIMEOUT_STATE: &str = "Timeout";

/// The default columns.
const TABLE: &str = "{{.Name}}\t{{.Active}}\t{{.DriverName}}\t{{.State}}\t{{.URL}}\t\
     {{.Swarm}}\t{{.DockerVersion}}\t{{.Error}}";

/// The fields of a template, each with its header in a table.
const FIELDS: [(&str, &str); 15] = [
    ("Name", "NAME"),
    ("Active", "ACTIVE"),
    ("ActiveHost", "ACTIVE_HOST"),
    ("ActiveSwarm", "ACTIVE_SWARM"),
    ("DriverName", "DRIVER"),
    ("State", "STATE"),
    ("URL", "URL"),
    ("SwarmOptions", "SWARM_OPTIONS"),
    ("Swarm", "SWARM"),
    ("EngineOptions", "ENGINE_OPTIONS"),
    ("HostOptions", "HOST_OPTIONS"),
    ("Error", "ERRORS"),
    ("DockerVersion", "DOCKER"),
    ("ResponseTime", "RESPONSE"),
    ("Role", "ROLE"),
];

/// Parses the list's format.
///
/// # Errors
/// As [`ListFormat::parse`].
pub fn parse_format(text: &str) -> Result<ListFormat, String> {
    // The line end is part of the template, so that errors have the same line number as
    // docker-machine's.
    ListFormat::parse(text, "\n")
}

/// The rows in a format from [`parse_format`]; `None` for JSON, see [`MachineRow::to_json`].
///
/// # Errors
/// [`ListError`] if the format does not fit the list.
pub fn render(format: &ListFormat, rows: &[MachineRow]) -> Result<Option<String>, ListError> {
    match format {
        ListFormat::Table(None) => {
            let template = Template::parse(&format!("{TABLE}\n"));
            let template = template.map_err(|error| ListError::Template(error.to_string()))?;
            render_table(&template, rows).map(Some)
        }
        ListFormat::Table(Some(template)) => render_table(template, rows).map(Some),
        ListFormat::Each(template) => render_lines(template, rows).map(Some),
        ListFormat::Json => Ok(None),
        ListFormat::Raw => Err(ListError::RawUnsupported),
    }
}

fn render_table(template: &Template, rows: &[MachineRow]) -> Result<String, ListError> {
    let headers: Value = FIELDS.into_iter().collect();
    // Nested fields have no header.
    let is_nested = |name: &str| FIELDS.iter().all(|(field, _)| *field != name);
    let header = match template.render(&headers, Type::Record(TYPE)) {
        Ok(header) => header,
        Err(error) if error.missing.as_deref().is_some_and(is_nested) => String::new(),
        Err(error) => return Err(to_list_error(error)),
    };
    Ok(align(&(header + &render_lines(template, rows)?), DOCKER_MACHINE))
}

fn render_lines(template: &Template, rows: &[MachineRow]) -> Result<String, ListError> {
    let render = |row: &MachineRow| template.render(&row.fields(), Type::Record(TYPE));
    rows.iter().map(render).collect::<Result<_, _>>().map_err(to_list_error)
}

fn to_list_error(error: ExecutionError) -> ListError {
    ListError::of_template(&error, "", &FIELDS)
}

/// A machine, or its remains.
#[derive(Debug, Default)]
pub struct MachineRow {
    pub name: String,
    /// A [`MachineState`] as text, or [`TIMEOUT_STATE`].
    pub state: String,
    /// The machine with its cluster, if its record can be read.
    pub record: Option<(Cluster, MachineRecord)>,
    /// The cluster's name, where its record cannot be read.
    pub damaged_cluster: Option<String>,
    /// The name to show for its driver.
    pub driver: String,
    /// The URL of its engine.
    pub url: Option<String>,
    /// Whether the user's docker CLI is connected to it.
    pub is_active: bool,
    /// The version of its engine.
    pub release: Option<String>,
    /// Its role in a swarm according to its engine, else the last known one.
    pub role: Option<Role>,
    /// Why its state or its version is unknown.
    pub error: Option<String>,
    /// How long its driver and its engine took to respond.
    pub response_time: Duration,
}

impl MachineRow {
    /// Whether the machine runs.
    pub fn is_running(&self) -> bool {
        self.state == MachineState::Running.to_string()
    }

    fn has_driver(&self, wanted: &str) -> bool {
        let kind = self.record.as_ref().map(|(cluster, _)| cluster.record().driver);
        self.driver.eq_ignore_ascii_case(wanted)
            || wanted.to_ascii_lowercase().parse::<DriverKind>().is_ok_and(|one| Some(one) == kind)
    }

    fn has_label(&self, wanted: &str) -> bool {
        let labels = self.record.as_ref().map(|(_, machine)| &machine.engine.labels);
        labels.is_some_and(|labels| labels.iter().any(|label| label == wanted))
    }

    /// The cluster's name, for machines in its swarm.
    fn cluster_with_roles(&self) -> Option<&str> {
        let (cluster, _) = self.record.as_ref().filter(|_| self.role.is_some())?;
        Some(cluster.record().name.as_str())
    }

    fn describe_swarm(&self) -> String {
        match (self.cluster_with_roles(), self.role) {
            (Some(cluster), Some(Role::Manager)) => format!("{cluster} (manager)"),
            (Some(cluster), _) => cluster.to_owned(),
            (None, _) => String::new(),
        }
    }

    /// The value for templates.
    fn fields(&self) -> Value {
        let record = self.record.as_ref();
        let options = record.map(|(cluster, machine)| host_options_to_json(cluster, machine));
        let options = options.unwrap_or_default();
        json!({
            "Name": self.name,
            "Active": if self.is_active { "*" } else { "-" },
            "ActiveHost": self.is_active,
            "ActiveSwarm": false,
            "DriverName": self.driver,
            "State": self.state,
            "URL": self.url.as_deref().filter(|_| self.is_running()).unwrap_or_default(),
            "SwarmOptions": options["SwarmOptions"],
            "Swarm": self.describe_swarm(),
            "EngineOptions": options["EngineOptions"],
            "HostOptions": options,
            "Error": flatten_text(self.error.as_deref().unwrap_or_default()),
            "DockerVersion": match &self.release {
                Some(release) => format!("v{}", flatten_text(release)),
                None => "Unknown".to_owned(),
            },
            "ResponseTime": format_duration(self.response_time),
            "Role": self.role.map(|role| role.to_string()).unwrap_or_default(),
        })
    }

    /// The row as a JSON object.
    pub fn to_json(&self) -> Value {
        let found = self.record.as_ref();
        let record = found.map(|(cluster, _)| cluster.record());
        let reach = found.and_then(|(cluster, machine)| cluster.reach(machine).ok());
        let state = match self.state.as_str() {
            "Not Found" => "absent".to_owned(),
            "Error" => "failed".to_owned(),
            other => other.to_lowercase(),
        };
        json!({
            "name": self.name,
            "cluster": record.map(|record| record.name.as_str()).or(self.damaged_cluster.as_deref()),
            "role": self.role,
            "driver": record.map(|record| record.driver),
            "state": state,
            "address": reach.map(|reach| reach.host),
            "cluster_address":
                found.and_then(|(cluster, machine)| cluster.record().address(machine)),
            "url": self.url,
            "docker_version": self.release,
            "error": self.error,
        })
    }
}

/// Text without line breaks and tabs, for a cell.
fn flatten_text(text: &str) -> String {
    text.replace(char::is_control, " ").trim().to_owned()
}

/// A duration in Go's format, rounded to milliseconds: `57ms`, `1.057s`.
fn format_duration(time: Duration) -> String {
    match time.as_millis() {
        0 => "0s".to_owned(),
        millis @ 1..1000 => format!("{millis}ms"),
        millis => {
            let seconds = format!("{}.{:03}", millis / 1000, millis % 1000);
            format!("{}s", seconds.trim_end_matches('0').trim_end_matches('.'))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_of_the_table_is_docker_machines() {
        let header = render(&parse_format("table").unwrap(), &[]).unwrap().unwrap();
        assert_eq!(header, "NAME   ACTIVE   DRIVER   STATE   URL   SWARM   DOCKER   ERRORS\n");
    }

    #[test]
    fn an_unknown_field_is_an_error_with_the_known_ones() {
        let rows = [MachineRow { name: "web1".into(), ..MachineRow::default() }];
        let rendered = |format| render(&parse_format(format).unwrap(), &rows);
        assert_eq!(rendered("{{.Name}}"), Ok(Some("web1\n".into())));
        for format in ["{{.Unknown}}", "table {{.Unknown}}"] {
            let Err(ListError::UnknownField { fields, .. }) = rendered(format) else { panic!() };
            assert_eq!(fields.len(), FIELDS.len());
        }
    }

    #[test]
    fn a_time_is_gos() {
        let shown = |millis| format_duration(Duration::from_millis(millis));
        assert_eq!(
            [shown(0), shown(57), shown(1057), shown(1500)],
            ["0s", "57ms", "1.057s", "1.5s"]
        );
        assert_eq!(shown(10_000), "10s");
    }

    #[test]
    fn what_an_engine_says_stays_in_its_cell() {
        assert_eq!(flatten_text("a\n b\tc\u{1b}"), "a  b c");
    }
}
