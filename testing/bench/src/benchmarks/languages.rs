//! The Python, Java and Node.js packages against the Redis locks of their languages.

use std::slice;

use leasehold_harness::servers::redis::url;

use super::{MANY, Rows, redis};
use crate::protocol::RoundRequest;
use crate::report::Row;
use crate::runner::{Budget, Runner};
use crate::subjects::{
    JAVA, JAVA_REDISSON_LAYOUT, NODE, NODE_PERMITS, NODE_REDLOCK, PYTHON_ASYNCIO, PYTHON_BLOCKING,
    PYTHON_COMPAT_LOCK, PYTHON_REDIS_LOCK, REDIS_PY, REDIS_PY_ASYNCIO, REDIS_SEMAPHORE,
    REDIS_SEMAPHORE_PERMITS, REDISSON_THREADS,
};

pub(super) fn python(budget: Budget) -> Rows {
    let server = redis::open().start()?;
    let mut runner = Runner::new(url(&server), budget)
        .on_redis(slice::from_ref(&server))
        .with_baseline(&[PYTHON_BLOCKING, PYTHON_ASYNCIO]);
    let [ours, compat, replacement, theirs] =
        runner.measure_latency([PYTHON_BLOCKING, PYTHON_COMPAT_LOCK, PYTHON_REDIS_LOCK, REDIS_PY])?;
    let [our_tasks, their_tasks] =
        runner.measure([PYTHON_ASYNCIO, REDIS_PY_ASYNCIO], &RoundRequest::new_names(MANY))?;
    let mut rows = Row::against(Row::rate, "Python, 1 thread", &ours, [&theirs]);
    rows.push(Row::rate("Python, `CompatLock`, 1 thread", &compat, &theirs));
    rows.push(Row::rate("Python, `leasehold.redis.Lock`, 1 thread", &replacement, &theirs));
    rows.extend(Row::against(Row::rate, "Python, 256 asyncio tasks", &our_tasks, [&their_tasks]));
    Ok(rows)
}

pub(super) fn java(budget: Budget) -> Rows {
    let server = redis::open().start()?;
    let mut runner = Runner::new(url(&server), budget)
        .on_redis(slice::from_ref(&server))
        .with_url(JAVA_REDISSON_LAYOUT, url(&server) + "?layout=redisson")
        .with_baseline(&[JAVA]);
    let [one, many] = runner.measure_one_and_many([JAVA, JAVA_REDISSON_LAYOUT, REDISSON_THREADS], 64)?;
    let mut rows = Row::against(Row::rate, "Java, 1 thread", &one[0], [&one[2]]);
    rows.extend(Row::against(Row::rate, "Java, 64 threads", &many[0], [&many[2]]));
    rows.push(Row::rate("Java, `layout=redisson`, 1 thread", &one[1], &one[2]));
    rows.push(Row::rate("Java, `layout=redisson`, 64 threads", &many[1], &many[2]));
    Ok(rows)
}

pub(super) fn node(budget: Budget) -> Rows {
    let server = redis::open().start()?;
    let mut runner =
        Runner::new(url(&server), budget).on_redis(slice::from_ref(&server)).with_baseline(&[NODE]);
    let [one, many] = runner.measure_one_and_many([NODE, REDIS_SEMAPHORE, NODE_REDLOCK], MANY)?;
    let mut rows = Row::against(Row::rate, "Node.js, 1 caller", &one[0], &one[1..]);
    rows.extend(Row::against(Row::rate, "Node.js, 256 callers", &many[0], &many[1..]));
    Ok(rows)
}

/// The semaphore has a permit for each caller, so nobody has to wait.
pub(super) fn permits(budget: Budget) -> Rows {
    let server = redis::open().start()?;
    let [ours, theirs] = Runner::new(url(&server), budget)
        .on_redis(slice::from_ref(&server))
        .with_baseline(&[NODE_PERMITS])
        .measure(
            [NODE_PERMITS, REDIS_SEMAPHORE_PERMITS],
            &RoundRequest { hold_ms: 50, ..RoundRequest::contended(200) },
        )?;
    Ok(Row::against(Row::rate, "Node.js, 200 callers hold 200 permits for 50 ms", &ours, [&theirs]))
}
