//! The Python package against redis-py's lock.

use leasehold_harness::BoxError;
use leasehold_harness::servers::redis::Redis;

use super::MANY;
use crate::figures::{Figures, Load};
use crate::metrics::Metrics;
use crate::protocol::RoundRequest;
use crate::runner::{Budget, Runner};
use crate::subjects::{PYTHON_ASYNCIO, PYTHON_BLOCKING, PYTHON_REDIS_LOCK, REDIS_PY, REDIS_PY_BLOCKING};

/// The number of locks over which memory growth is measured, per millisecond of a round.
const LOCKS_PER_MILLI: f64 = 1000.0;

pub(super) fn measure(budget: Budget, figures: &mut Figures) -> Result<(), BoxError> {
    let server = Redis::default().without_login().start()?;
    let mut runner = Runner::at(&server, 1);
    let (one, many) = (RoundRequest::new_names(1), RoundRequest::new_names(MANY));
    let threads = [PYTHON_BLOCKING, PYTHON_REDIS_LOCK, REDIS_PY_BLOCKING];
    figures.add(Load::One, runner.measure(&threads, &one, Budget { slices: 4, ..budget }));
    figures.add(Load::Many, runner.measure(&[PYTHON_ASYNCIO, REDIS_PY], &many, budget));

    let many = RoundRequest { millis: budget.millis, ..many };
    let mut round = || runner.run_once(PYTHON_ASYNCIO, &many).map(|it| (it.pairs, it.memory * it.pairs));
    let (mut pairs, (_, before)) = (0.0, round()?);
    let mut after = before;
    while pairs < LOCKS_PER_MILLI * budget.millis as f64 {
        let (more, bytes) = round()?;
        (pairs, after) = (pairs + more, bytes);
    }
    let growth = Metrics { pairs, memory: (after - before) / pairs, ..Metrics::default() };
    figures.add(Load::Held, [(PYTHON_ASYNCIO, growth)]);
    Ok(())
}
