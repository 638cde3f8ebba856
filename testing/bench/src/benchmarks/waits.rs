//! Measures how long a caller waits for a busy lock, when its holders work and the store is across a network.

use std::slice;

use leasehold_harness::servers::redis::url;
use tempfile::NamedTempFile;

use super::handoff::{HOLD_MS, ROUND_TRIP};
use super::{Rows, redis};
use crate::delay::DelayProxy;
use crate::protocol::RoundRequest;
use crate::report::Row;
use crate::runner::{Budget, Runner};
use crate::subjects::contenders::{self, Language};

const CONTENDERS: usize = 8;
/// A second has only about 130 waits, too few for a 99th percentile.
const ROUND_STRETCH: u64 = 4;

pub(super) fn rust(budget: Budget) -> Rows {
    measure(&contenders::RUST, budget)
}

pub(super) fn python(budget: Budget) -> Rows {
    measure(&contenders::PYTHON, budget)
}

pub(super) fn java(budget: Budget) -> Rows {
    measure(&contenders::JAVA, budget)
}

pub(super) fn node(budget: Budget) -> Rows {
    measure(&contenders::NODE, budget)
}

fn measure(language: &Language, budget: Budget) -> Rows {
    let server = redis::open().start()?;
    let proxy = DelayProxy::start(server.address(), ROUND_TRIP)?;
    let baton = NamedTempFile::new()?;
    let request = RoundRequest { hold_ms: HOLD_MS, ..RoundRequest::handoff(baton.path()) };
    let budget = Budget { millis: ROUND_STRETCH * budget.millis, ..budget };
    let sides = Runner::new(proxy.reroute(&url(&server)), budget)
        .on_redis(slice::from_ref(&server))
        .processes(CONTENDERS)
        .measure_all(language.subjects, &request)?;
    proxy.stop()?;
    let (ours, peers) = sides.split_first().ok_or("Leasehold has no results")?;
    Ok(Row::against(Row::waits, language.name, ours, peers))
}
