//! Counts the sequential round trips of a first idempotent call and of a repeat.

use std::time::Duration;

use leasehold::{Clock, Leasehold};
use leasehold_harness::BoxError;
use leasehold_harness::servers::{Server, mysql, postgres, redis};

use super::Rows;
use crate::delay::DelayProxy;
use crate::durable;
use crate::metrics::median;
use crate::process::serve;
use crate::report::Row;
use crate::round::LockClient as _;
use crate::runner::Budget;
use crate::subjects::calls::token;
use crate::subjects::http::Http;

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
    let counter = Counter { proxy: &proxy, keys: budget.rounds };
    let library = runtime.block_on(counter.library(&url))?;
    let [http, http_with_header] = runtime.block_on(counter.http(&url))?;
    proxy.stop()?;
    Ok(vec![
        Row::call_trips(store, library),
        Row::call_trips(&format!("{store}, over HTTP"), http),
        Row::call_trips(&format!("{store}, over HTTP with an `Idempotency-Key`"), http_with_header),
    ])
}

struct Counter<'a> {
    proxy: &'a DelayProxy,
    /// The number of keys after the warm-up.
    keys: usize,
}

/// The median round trips of a first call, and of a repeat.
type Trips = [f64; 2];

impl Counter<'_> {
    async fn library(&self, url: &str) -> Result<Trips, BoxError> {
        let client = Leasehold::connect(url).await?;
        let call = async |key: &str| Ok(Box::pin(client.idempotent(key).run(token)).await??);
        let trips = self.call_each_key_twice("order", call).await?;
        client.close().await?;
        Ok(trips)
    }

    async fn http(&self, url: &str) -> Result<[Trips; 2], BoxError> {
        let (_service, address) = serve(url)?;
        let http = Http { address };
        let call = async |key: &str| http.call(&http.lock(key), "").await;
        let call_with_header = async |key: &str| {
            let uuid = std::fs::read_to_string("/proc/sys/kernel/random/uuid")?;
            http.call(&http.lock(key), &format!("idempotency-key: {}\r\n", uuid.trim_end())).await
        };
        let plain = self.call_each_key_twice("plain", call).await?;
        Ok([plain, self.call_each_key_twice("header", call_with_header).await?])
    }

    async fn call_each_key_twice(
        &self,
        prefix: &str,
        call: impl AsyncFn(&str) -> Result<String, BoxError>,
    ) -> Result<Trips, BoxError> {
        let clock = Clock::system();
        let mut trips = [Vec::new(), Vec::new()];
        for key in 0..WARM_UP_KEYS + self.keys {
            let mut results = Vec::new();
            for counts in &mut trips {
                if key >= WARM_UP_KEYS {
                    // What the previous call left running must not count for this one.
                    clock.sleep_until(clock.now().after(3 * DELAY)).await;
                }
                let before = self.proxy.depth();
                results.push(call(&format!("{prefix}:{key}")).await?);
                counts.push(f64::from(self.proxy.depth() - before));
            }
            if results[0] != results[1] {
                return Err("a repeat did the work again".into());
            }
        }
        Ok(trips.map(|mut counts| median(counts.split_off(WARM_UP_KEYS))))
    }
}
