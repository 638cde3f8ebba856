//! The Python, Java and Node.js packages against the Redis locks of their languages.

use std::slice;

use leasehold_harness::servers::redis::url;

use super::{MANY, Rows, redis};
use crate::protocol::RoundRequest;
use crate::report::Row;
use crate::runner::{Budget, Runner};
use crate::subjects::{
    JAVA, JAVA_REDISSON_LAYOUT, NODE, NODE_REDLOCK, PYTHON_ASYNCIO, PYTHON_BLOCKING, PYTHON_COMPAT_LOCK,
    PYTHON_REDIS_LOCK, REDIS_PY, REDIS_PY_ASYNCIO, REDIS_SEMAPHORE, REDISSON_THREADS,
};

pub(super) fn python(budget: Budget) -> Rows {
    let server = redis::open().start()?;
    let mut runner = Runner::new(url(&server), budget).on_redis(slice::from_ref(&server));
    let [ours, compat, replacement, theirs] =
        runner.measure_latency([PYTHON_BLOCKING, PYTHON_COMPAT_LOCK, PYTHON_REDIS_LOCK, REDIS_PY])?;
    let [our_tasks, their_tasks] =
        runner.measure([PYTHON_ASYNCIO, REDIS_PY_ASYNCIO], &RoundRequest::new_names(MANY))?;
    Ok(vec![
        Row::rate("Python, 1 thread", &ours, &theirs),
        Row::rate("Python, `CompatLock`, 1 thread", &compat, &theirs),
        Row::rate("Python, `leasehold.redis.Lock`, 1 thread", &replacement, &theirs),
        Row::rate("Python, 256 asyncio tasks", &our_tasks, &their_tasks),
    ])
}

pub(super) fn java(budget: Budget) -> Rows {
    let server = redis::open().start()?;
    let mut runner = Runner::new(url(&server), budget)
        .on_redis(slice::from_ref(&server))
        .with_url(JAVA_REDISSON_LAYOUT, url(&server) + "?layout=redisson");
    let subjects = [JAVA, JAVA_REDISSON_LAYOUT, REDISSON_THREADS];
    let one = runner.measure_latency(subjects)?;
    let many = runner.measure(subjects, &RoundRequest::new_names(64))?;
    Ok(vec![
        Row::rate("Java, 1 thread", &one[0], &one[2]),
        Row::rate("Java, 64 threads", &many[0], &many[2]),
        Row::rate("Java, `layout=redisson`, 1 thread", &one[1], &one[2]),
        Row::rate("Java, `layout=redisson`, 64 threads", &many[1], &many[2]),
    ])
}

pub(super) fn node(budget: Budget) -> Rows {
    let server = redis::open().start()?;
    let mut runner = Runner::new(url(&server), budget).on_redis(slice::from_ref(&server));
    let subjects = [NODE, NODE_REDLOCK, REDIS_SEMAPHORE];
    let one = runner.measure_latency(subjects)?;
    let many = runner.measure(subjects, &RoundRequest::new_names(MANY))?;
    Ok(vec![
        Row::rate("Node.js, 1 caller", &one[0], &one[1]),
        Row::rate("Node.js, 1 caller", &one[0], &one[2]),
        Row::rate("Node.js, 256 callers", &many[0], &many[1]),
        Row::rate("Node.js, 256 callers", &many[0], &many[2]),
    ])
}
