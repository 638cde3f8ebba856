//! The timed benchmarks on Redis.

use std::time::Duration;

use leasehold_harness::BoxError;
use leasehold_harness::servers::redis::Redis;

use super::MANY;
use crate::delay::DelayProxy;
use crate::figures::{Figures, Load};
use crate::metrics::Metrics;
use crate::protocol::RoundRequest;
use crate::runner::{Budget, Runner};
use crate::subjects::{
    HANDWRITTEN, HOLDER, LEASEHOLD, LEASEHOLD_ATTEMPT, LEASEHOLD_BLOCKING, LEASEHOLD_FAIR, RAW, RAW_REPLAY,
    REDIS_LOCK, REDIS_PY, REDISSON, REDLOCK, REDSYNC, RSLOCK, RUEIDISLOCK, Subject,
};

/// The libraries that run in every workload with new names.
const LIBRARIES: &[Subject] = &[LEASEHOLD, RSLOCK, RUEIDISLOCK, REDSYNC, REDISSON];
const CONTENDERS: usize = 16;
const LEASES: usize = 1_000_000;

/// Each task reuses its own lock.
pub(super) fn pairs(budget: Budget, figures: &mut Figures) -> Result<(), BoxError> {
    let server = Redis::default().without_login().start()?;
    let (mut runner, budget) = (Runner::at(&server, 1), Budget { slices: 4, ..budget });
    // These differ by a few percent, which needs the finest interleaving.
    let one = [LEASEHOLD, LEASEHOLD_ATTEMPT, LEASEHOLD_BLOCKING, RSLOCK, RAW];
    let finely = Budget { slices: 10, ..budget };
    figures.add(Load::One, runner.measure(&one, &RoundRequest::uncontended(1), finely));
    let many = [LEASEHOLD, RSLOCK, RAW, RAW_REPLAY, HANDWRITTEN];
    figures.add(Load::Many, runner.measure(&many, &RoundRequest::uncontended(MANY), budget));
    Ok(())
}

/// Each lock has a new name.
pub(super) fn peers(budget: Budget, figures: &mut Figures) -> Result<(), BoxError> {
    let server = Redis::default().without_login().start()?;
    let mut runner = Runner::at(&server, 1);
    figures.add(Load::Many, runner.measure(LIBRARIES, &RoundRequest::new_names(MANY), budget));
    let (scripts, budget) = ([REDLOCK, REDIS_PY, REDIS_LOCK], budget.halved());
    figures.add(Load::Many, runner.measure(&scripts, &RoundRequest::new_names(MANY), budget));
    let one = [LIBRARIES, &scripts, &[LEASEHOLD_BLOCKING]].concat();
    figures.add(Load::One, runner.measure(&one, &RoundRequest::new_names(1), budget.halved()));
    Ok(())
}

/// Like `peers`, with the round trip of a network.
pub(super) fn delay(budget: Budget, figures: &mut Figures) -> Result<(), BoxError> {
    let server = Redis::default().without_login().start()?;
    let proxy = DelayProxy::start(server.address(), Duration::from_millis(1))?;
    let mut runner = Runner::at(&server, 1).through(proxy.address());
    figures.add(Load::Many, runner.measure(LIBRARIES, &RoundRequest::new_names(MANY), budget.halved()));
    let one = [LIBRARIES, &[LEASEHOLD_BLOCKING]].concat();
    figures.add(Load::One, runner.measure(&one, &RoundRequest::new_names(1), budget.halved().halved()));
    drop(runner);
    Ok(proxy.stop()?)
}

/// One contended lock, between processes and within one.
pub(super) fn handoff(budget: Budget, figures: &mut Figures) -> Result<(), BoxError> {
    let (server, baton) = (Redis::default().without_login().start()?, tempfile::NamedTempFile::new()?);
    let mut measure = |load, subjects: &[Subject], processes, request| {
        figures.add(load, Runner::at(&server, processes).measure(subjects, &request, budget));
    };
    let waiters = [LEASEHOLD, LEASEHOLD_FAIR, RSLOCK];
    measure(Load::Processes, &waiters, CONTENDERS, RoundRequest::handoff(baton.path()));
    measure(Load::Tasks, &[LEASEHOLD, RSLOCK], 1, RoundRequest::contended(CONTENDERS));
    measure(Load::TwoProcesses, &[LEASEHOLD], 2, RoundRequest::contended(CONTENDERS / 2));
    Ok(())
}

/// One process keeps a million leases renewed. A trial with rounds shorter than a second holds fewer.
pub(super) fn held(budget: Budget, figures: &mut Figures) -> Result<(), BoxError> {
    let leases = LEASES.min(LEASES / 1000 * budget.millis as usize);
    let request = |tasks, millis| RoundRequest { millis, ..RoundRequest::uncontended(tasks) };
    let server = Redis::default().without_login().start()?;
    let mut runner = Runner::at(&server, 1);
    let before = runner.run_once(HOLDER, &request(1, 100))?.memory;
    // Measure two renewals of each lease, after its first.
    runner.run_once(HOLDER, &request(leases, 10 * budget.millis))?;
    let held = runner.run_once(HOLDER, &request(leases, 20 * budget.millis))?;
    figures.add(Load::Held, [(HOLDER, Metrics { memory: held.memory - before / held.pairs, ..held })]);
    Ok(())
}
