//! Counts the sequential round trips of a first idempotent call and of a repeat.

use std::time::Duration;

use leasehold::{Clock, Leasehold};
use leasehold_harness::BoxError;
use leasehold_harness::servers::{Server, mysql, postgres, redis};

use super::Rows;
use crate::delay::DelayProxy;
use crate::durable;
use crate::metrics::median;
use crate::report::Row;
use crate::runner::Budget;
use crate::subjects::calls::token;

/// Long enough that the client sends all that it can before a reply arrives.
const DELAY: Duration = Duration::from_millis(20);
/// PostgreSQL's client prepares a statement after eight uses, and only one in each request.
const WARM_UP_KEYS: usize = 30;

pub(super) fn redis(budget: Budget) -> Rows {
    measure("Redis", &super::redis::open().start()?, redis::url, budget)
}

pub(super) fn postgres(budget: Budget) -> Rows {
    measure("PostgreSQL", &durable::postgres()?, postgres::url, budget)
}

pub(super) fn mysql(budget: Budget) -> Rows {
    measure("MySQL", &durable::mysql()?, mysql::url, budget)
}

fn measure(store: &str, server: &Server, url: fn(&Server) -> String, budget: Budget) -> Rows {
    let proxy = DelayProxy::start(server.address(), DELAY)?;
    let url = proxy.reroute(&url(server));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (firsts, repeats) = runtime.block_on(call_each_key_twice(&url, &proxy, budget.rounds))?;
    proxy.stop()?;
    println!("{store}: first calls {firsts:?}, repeats {repeats:?}");
    Ok(vec![Row::call_trips(store, [firsts, repeats].map(median))])
}

/// Returns the round trips of the first calls, and those of the repeats.
async fn call_each_key_twice(
    url: &str,
    proxy: &DelayProxy,
    keys: usize,
) -> Result<(Vec<f64>, Vec<f64>), BoxError> {
    let clock = Clock::system();
    let client = Leasehold::connect(url).await?;
    let mut firsts = Vec::new();
    let mut repeats = Vec::new();
    for key in 0..WARM_UP_KEYS + keys {
        let call = client.idempotent(format!("order:{key}"));
        let mut results = Vec::new();
        for counts in [&mut firsts, &mut repeats] {
            if key >= WARM_UP_KEYS {
                // What the previous call left running must not count for this one.
                clock.sleep_until(clock.now().after(3 * DELAY)).await;
            }
            let before = proxy.depth();
            results.push(Box::pin(call.run(token)).await??);
            counts.push(f64::from(proxy.depth() - before));
        }
        if results[0] != results[1] {
            return Err("a repeat did the work again".into());
        }
    }
    client.close().await?;
    Ok((firsts.split_off(WARM_UP_KEYS), repeats.split_off(WARM_UP_KEYS)))
}
