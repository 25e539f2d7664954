//! The cluster that a single machine is added to.

use skep_access::{ClusterError, ClusterRecord, Home, error::conflict::Conflict};
use skep_machine::DriverKind;
use skep_model::ClusterName;

/// Returns the cluster for a new machine of a driver if the user names none: the default cluster if
/// it does not exist yet or has that driver, otherwise the first of `DRIVER`, `DRIVER-2`,
/// `DRIVER-3`, ... for which the same is true.
///
/// # Errors
/// [`ClusterError::Store`] if a record cannot be read.
pub fn place_for(
    home: &Home,
    driver: DriverKind,
    default: &ClusterName,
) -> Result<ClusterName, ClusterError> {
    let numbered = (1..).map(|number| match number {
        1 => driver.to_string(),
        _ => format!("{driver}-{number}"),
    });
    let named = numbered.filter_map(|name| name.parse::<ClusterName>().ok());
    for name in std::iter::once(default.clone()).chain(named) {
        match ClusterRecord::load(home, &name)? {
            Some(record) if record.driver != driver => {}
            _ => return Ok(name),
        }
    }
    Ok(default.clone())
}

/// Returns the cluster's record, or a new one if there is none, or one of another driver without machines.
pub(crate) fn record_for(
    home: &Home,
    name: &ClusterName,
    kind: DriverKind,
) -> Result<ClusterRecord, ClusterError> {
    match ClusterRecord::load(home, name)? {
        Some(ClusterRecord { driver, machines, .. }) if driver != kind && !machines.is_empty() => {
            Err(Conflict::OtherDriver { cluster: name.clone(), driver, asked: kind }.into())
        }
        Some(record) if record.driver == kind => Ok(record),
        _ => Ok(ClusterRecord::new(name.clone(), kind)),
    }
}
