//! Filters of the list, `KEY=VALUE`: values of one key are alternatives, different keys must all hold.

use regex::bytes::{Regex, RegexBuilder};

use super::{MachineRow, TIMEOUT_STATE};
use crate::filters::FilterError;

const KEYS: [&str; 5] = ["driver", "label", "name", "state", "swarm"];

/// Filters by driver, label, name, state and swarm.
#[derive(Debug, Default)]
pub struct MachineFilters {
    drivers: Vec<String>,
    labels: Vec<String>,
    names: Vec<Regex>,
    states: Vec<String>,
    swarms: Vec<String>,
}

impl MachineFilters {
    /// Parses filters.
    ///
    /// # Errors
    /// [`FilterError`] for the first invalid filter.
    pub fn parse(filters: &[String]) -> Result<Self, FilterError> {
        let mut parsed = Self::default();
        for filter in filters {
            let wrong = |problem: &str| FilterError::new(filter, problem, &KEYS);
            let (key, value) = filter.split_once('=').ok_or_else(|| wrong("missing `=`"))?;
            match key.trim().to_ascii_lowercase().as_str() {
                "driver" => parsed.drivers.push(value.to_owned()),
                "label" if value.contains('=') => parsed.labels.push(value.to_owned()),
                "label" => return Err(wrong("use label=KEY=VALUE")),
                // Names are ASCII, so Unicode support is not needed.
                "name" => match RegexBuilder::new(value).unicode(false).build() {
                    Ok(name) => parsed.names.push(name),
                    Err(error) => {
                        return Err(wrong(&format!("invalid regular expression: {error}")));
                    }
                },
                "state" => parsed.states.push(value.to_owned()),
                "swarm" => parsed.swarms.push(value.to_owned()),
                _ => return Err(wrong("unknown filter")),
            }
        }
        Ok(parsed)
    }

    /// Whether the filter needs the machines' states.
    pub fn need_states(&self) -> bool {
        !self.states.is_empty()
    }

    /// Whether the filter needs the engines' state.
    pub fn need_engines(&self) -> bool {
        self.states.iter().any(|state| state.eq_ignore_ascii_case(TIMEOUT_STATE))
    }

    /// Whether the filter needs the machines' swarm membership.
    pub fn need_roles(&self) -> bool {
        !self.swarms.is_empty()
    }

    /// Whether a machine matches.
    pub fn matches(&self, row: &MachineRow) -> bool {
        let any = |wanted: &[String], is: &dyn Fn(&str) -> bool| {
            wanted.is_empty() || wanted.iter().any(|wanted| is(wanted))
        };
        any(&self.drivers, &|wanted| row.has_driver(wanted))
            && any(&self.labels, &|wanted| row.has_label(wanted))
            && any(&self.states, &|wanted| row.state.eq_ignore_ascii_case(wanted))
            && any(&self.swarms, &|wanted| row.cluster_with_roles() == Some(wanted))
            && (self.names.is_empty()
                || self.names.iter().any(|name| name.is_match(row.name.as_bytes())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_that_filters_nothing_is_named() {
        for (filter, what) in [
            ("name", "missing `=`"),
            ("colour=red", "unknown filter"),
            ("label=x", "use label=KEY=VALUE"),
            ("name=(", "invalid regular expression"),
        ] {
            let error = MachineFilters::parse(&[filter.to_owned()]).unwrap_err();
            assert!(error.problem.contains(what), "{error}");
        }
    }

    #[test]
    fn states_are_asked_for_where_they_matter() {
        let parse = |filter: &str| MachineFilters::parse(&[filter.to_owned()]).unwrap();
        assert!(parse("state=Running").need_states());
        assert!(!parse("name=web").need_states());
    }
}
