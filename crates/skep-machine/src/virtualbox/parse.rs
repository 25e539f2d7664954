//! Parsers for the output of VBoxManage. They are pure functions, never fail, and ignore unknown text.
//!
//! Since 7.0, the output is in the user's language, or in the one chosen in VirtualBox's window,
//! regardless of the environment. So values are recognized by their position and format. Only the
//! output with `--machinereadable` has stable keys.

mod host;
mod machines;
mod networks;

pub(super) use self::{
    host::{Hostinfo, hostinfo, split_warning},
    machines::{Power, Vm, created_uuid, listed_uuids, settings_file, showvminfo},
    networks::{Dhcp, HostOnly, dhcpservers, host_only},
};

/// Returns the value of a line `Key:   value`. `key` must be the whole text before the colon.
fn field_value<'a>(line: &'a str, key: &str) -> Option<&'a str> {
    let (found, value) = line.split_once(':')?;
    (found == key).then(|| value.trim())
}

/// Splits a list into records, which all begin with the same key.
fn split_records(text: &str) -> Vec<Vec<&str>> {
    let mut records: Vec<Vec<&str>> = Vec::new();
    let first = text.lines().find_map(|line| line.split_once(':')).map_or("", |(key, _)| key);
    for line in text.lines() {
        if field_value(line, first).is_some() {
            records.push(Vec::new());
        }
        if let Some(record) = records.last_mut() {
            record.push(line);
        }
    }
    records
}

/// Returns the values of lines, regardless of their keys.
fn line_values<'a>(lines: impl IntoIterator<Item = &'a str>) -> impl Iterator<Item = &'a str> {
    lines.into_iter().filter_map(|line| Some(line.split_once(':')?.1.trim()))
}

#[cfg(test)]
pub(super) fn stdout(recording: &str) -> &str {
    let start = recording.split_once("--- stdout ---\n").unwrap().1;
    start.split_once("--- stderr ---").unwrap().0
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{super::record::Wire, *};

    proptest! {
        #[test]
        fn any_text_is_survived(text in "(\\PC|\n|Name: |UUID: |State: |IPAddress: |VMState=\"|WARNING:){0,60}") {
            let _ = (hostinfo(&text), split_warning(&text), created_uuid(&text), showvminfo(&text));
            let _ = (listed_uuids(&text).count(), settings_file(&text), dhcpservers(&text));
            let _ = host_only(&text, Wire::Net);
        }
    }
}
