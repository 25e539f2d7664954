//! The fake driver that other tests use.

use std::sync::Arc;

use libtest_mimic::Trial;
use skep_machine::{compat::FromDriver, fake::FakeDriver};

use crate::{bench::Bench, trials};

pub(crate) fn terms() -> impl Iterator<Item = Trial> {
    let plain = |name| Bench::new(name, Arc::new(FakeDriver::new()));
    // To the deprecated trait `Driver` and back.
    let adapted = |name| Bench::new(name, Arc::new(FromDriver(Box::new(FakeDriver::new()))));
    trials("fake", &[], plain).chain(trials("adapted", &[], adapted))
}
