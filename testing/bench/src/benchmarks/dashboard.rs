//! The load that the dashboard of `leasehold serve` puts on a Redis with many other keys.

use std::time::Duration;

use leasehold::Clock;
use leasehold_harness::BoxError;
use leasehold_harness::servers::Server;
use leasehold_harness::servers::redis::{Redis, query};

use super::http::{get, send_and_read, serve};
use crate::figures::{Figures, Load};
use crate::metrics::Metrics;
use crate::runner::Budget;
use crate::subjects::DASHBOARD;
use crate::usage::Usage;

const OTHER_KEYS: usize = 1_000_000;
const KEYS_PER_SCRIPT: usize = 50_000;
const LOCKS: usize = 1000;
/// A measurement lasts this many rounds, which is long enough for several scans.
const ROUNDS: u32 = 60;
/// What an open page requests. A real one asks less often than every second.
const PATHS: [&str; 4] =
    ["/v1/overview", "/v1/overview/locks", "/v1/overview/locks/order:0", "/v1/overview/doctor"];

pub(super) fn measure(budget: Budget, figures: &mut Figures) -> Result<(), BoxError> {
    let redis = Redis::default().without_login().start()?;
    let fill = "for i = ARGV[1], ARGV[2] - 1 do redis.call('SET', 'cache:' .. i, i) end return 'OK'";
    for first in (0..OTHER_KEYS).step_by(KEYS_PER_SCRIPT) {
        query(&redis, &["EVAL", fill, "0", &first.to_string(), &(first + KEYS_PER_SCRIPT).to_string()])?;
    }
    for (load, viewers) in [(Load::One, 1), (Load::Many, 50)] {
        // A new server each time, so that both measurements include its first scan.
        let (_server, address) = serve(&redis)?;
        for lock in 0..LOCKS {
            send_and_read(&address, &format!("POST /v1/locks/order:{lock}"), r#"{"ttl":"10m"}"#)?;
        }
        let server = watch(&redis, &address, viewers, Duration::from_millis(budget.millis) * ROUNDS)?;
        figures.add(load, [(DASHBOARD, Metrics { rate: 1.0, server, ..Metrics::default() })]);
    }
    Ok(())
}

/// Requests the dashboard's data for `length`. Returns Redis's CPU time in microseconds per second.
fn watch(redis: &Server, address: &str, viewers: usize, length: Duration) -> Result<f64, BoxError> {
    let clock = Clock::system();
    let (began, before) = (clock.now(), Usage::read(&[], Some(redis))?);
    while clock.now().since(began) < length {
        let next = clock.now().after(Duration::from_secs(1));
        for path in PATHS.iter().cycle().take(PATHS.len() * viewers) {
            get(address, path)?;
        }
        std::thread::sleep(next.since(clock.now()));
    }
    let used = Usage::read(&[], Some(redis))?.server - before.server;
    if !get(address, PATHS[1])?.contains(&format!("order:{}", LOCKS - 1)) {
        return Err("the dashboard does not show the locks".into());
    }
    Ok(used / clock.now().since(began).as_secs_f64())
}
