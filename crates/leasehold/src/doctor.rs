//! Store health checks (`leasehold doctor`): generic checks, followed by the store's own.

mod features;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use leasehold_core::{Check, Clock, Code, Error, LockName, Op, Reach, Result, ServerTime, Store};

use crate::client::Leasehold;
use crate::config::exact;

/// Number of latency samples, and the time limit for collecting them.
const SAMPLES: usize = 100;
const SAMPLING_TIME: Duration = Duration::from_secs(2);
/// Minimum TTL in round trips. A lease is renewed after a third of its TTL and must survive a few slow or
/// failed requests.
const MIN_ROUND_TRIPS: u32 = 20;
/// Below this TTL, an ordinary process stall can expire a lease.
const MIN_TTL: Duration = Duration::from_secs(5);
/// After a failed login to its server, PgBouncer refuses queries for 15 s by default. A command is stopped after two thirds
/// of the TTL at the earliest, and its last renewal may be a third old.
const MIN_POOLED_TTL: Duration = Duration::from_secs(60);
/// Maximum clock skew. Beyond it, the host and the store disagree on schedules such as "02:00" or "once a
/// day".
const MAX_SKEW: Duration = Duration::from_millis(500);

impl Leasehold {
    /// Runs health checks on the store for locks with the given TTL.
    ///
    /// Checks reachability, latency and clock skew, tries each feature once, and adds the store's own checks. It
    /// acquires, renews, waits for and shares a lock with a random name, writes and removes a marker, and writes one
    /// history record, which stays. A failed check is part of the result, not an error.
    ///
    /// # Errors
    ///
    /// Returns an error if the store is unreachable or denies access.
    ///
    /// # Cancel safety
    ///
    /// The trial lock and marker are removed in the background.
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// use std::time::Duration;
    ///
    /// let client = leasehold::Leasehold::memory();
    /// for check in client.checkup(Duration::from_secs(30)).await? {
    ///     println!("{} {}: {}", check.health, check.name, check.says);
    /// }
    /// client.close().await
    /// # });
    /// ```
    pub async fn checkup(&self, ttl: Duration) -> Result<Vec<Check>> {
        let mut checks = self.check_link(ttl).await?;
        checks.extend(self.try_features().await?);
        checks.extend(self.check_store().await?.into_iter().map(|check| check_pooler(check, ttl)));
        checks.extend(self.store_warnings());
        checks.push(check_case(self.list("").await));
        checks.push(check_scope(self.reach()));
        Ok(checks)
    }

    /// Runs the checks that are specific to the kind of store.
    pub(crate) async fn check_store(&self) -> Result<Vec<Check>> {
        let own = |store: Arc<dyn Store>| {
            async move {
                match store.doctor() {
                    Some(doctor) => doctor.checkup().await,
                    None => Vec::new(),
                }
            }
            .boxed()
        };
        self.with_store(own).await
    }

    /// Checks reachability, latency and clock skew.
    pub(crate) async fn check_link(&self, ttl: Duration) -> Result<Vec<Check>> {
        let mut checks =
            vec![Check::ok("reachable", self.store_request(|store| describe_store(store).boxed()).await?)];
        let clock = self.clock().clone();
        match self.sample(clock).await {
            Ok(samples) => {
                let trips = RoundTrips::of(&samples);
                let ttl = trips.check_ttl(ttl, self.failover_ttl());
                checks.extend([trips.check(), ttl, check_clock(&samples, self.reach())]);
            }
            Err(error) => checks.push(Check::inconclusive("round_trip", &error)),
        }
        Ok(checks)
    }

    /// Benchmarks the store's cheapest native lock and unlock, as a baseline for [`lock`](Self::lock).
    ///
    /// Runs `concurrency` concurrent loops for `duration`. Each uses `prefix` plus a number as its name, and
    /// leaves nothing in the store. Returns `None` if the store has no baseline operation.
    ///
    /// # Errors
    ///
    /// Returns an error if a name is invalid or a store request fails.
    ///
    /// # Cancel safety
    ///
    /// The benchmark continues in the background until `duration` has passed.
    pub async fn baseline(
        &self,
        prefix: &str,
        concurrency: usize,
        duration: Duration,
    ) -> Result<Option<Baseline>> {
        let names: Result<Vec<_>> = (0..concurrency)
            .map(|at| Ok(LockName::parse(&format!("{prefix}{at}"))?.within(&self.namespace)?))
            .collect();
        let names = names?;
        let clock = self.clock().clone();
        let work = move |store: Arc<dyn Store>| {
            async move {
                let until = clock.now().after(duration);
                let each = names.iter().map(|name| {
                    let store = &store;
                    let clock = &clock;
                    async move {
                        let mut took = Vec::new();
                        let mut what = None;
                        while clock.now() < until {
                            let started = clock.now();
                            let Some(doctor) = store.doctor() else { return Ok((what, took)) };
                            what = doctor.baseline(name).await?;
                            if what.is_none() {
                                return Ok((None, took));
                            }
                            took.push(clock.now().since(started));
                        }
                        Ok::<_, Error>((what, took))
                    }
                });
                let done = futures_util::future::try_join_all(each).await?;
                let what = done.iter().find_map(|(what, _)| *what);
                let took = done.into_iter().flat_map(|(_, took)| took).collect();
                Ok(what.map(|what| Baseline { what, took }))
            }
            .boxed()
        };
        self.with_store(work).await?
    }

    fn reach(&self) -> Reach {
        self.capabilities().reach
    }

    async fn store_request<T: Send + 'static>(
        &self,
        work: impl FnOnce(Arc<dyn Store>) -> BoxFuture<'static, Result<T>> + Send + 'static,
    ) -> Result<T> {
        self.client.request(Op::Check, None, work).await
    }

    /// Like [`store_request`](Self::store_request) without the overall timeout, for work whose requests have
    /// their own timeouts.
    async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(Arc<dyn Store>) -> BoxFuture<'static, T> + Send + 'static,
    ) -> Result<T> {
        self.client.on_engine(move |engine| work(engine.store.clone()).boxed_local()).await
    }

    /// Samples the round-trip time and the store's clock.
    async fn sample(&self, clock: Clock) -> Result<Vec<Sample>> {
        let mut samples = Vec::with_capacity(SAMPLES);
        let until = clock.now().after(SAMPLING_TIME);
        // Discard the first sample, which may include connecting.
        for at in 0..=SAMPLES {
            let clock = clock.clone();
            let sample = self.store_request(|store| ping(store, clock).boxed()).await?;
            if at > 0 {
                samples.push(sample);
            }
            if self.clock().now() >= until && !samples.is_empty() {
                break;
            }
        }
        Ok(samples)
    }
}

/// The result of the baseline benchmark [`Leasehold::baseline`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Baseline {
    /// A short description of the measured operation.
    pub what: &'static str,
    /// The duration of each operation, in no particular order.
    pub took: Vec<Duration>,
}

/// One round trip.
#[derive(Debug, Clone, Copy)]
struct Sample {
    took: Duration,
    /// How far the store's clock is ahead of the local one, in microseconds. Accurate to half the round-trip
    /// time.
    ahead: Option<i128>,
}

/// An unused lock name. Inspecting it costs one round trip on any store.
const PROBE_NAME: &str = "leasehold-doctor";

async fn describe_store(store: Arc<dyn Store>) -> Result<String> {
    match store.doctor() {
        Some(doctor) => doctor.describe().await,
        None => {
            store.inspect(&LockName::parse(PROBE_NAME)?).await?;
            Ok(store.to_string())
        }
    }
}

async fn ping(store: Arc<dyn Store>, clock: Clock) -> Result<Sample> {
    let sent = clock.now();
    let before = clock.wall_micros();
    let time: Option<ServerTime> = match store.doctor() {
        Some(doctor) => doctor.ping().await?,
        None => store.inspect(&LockName::parse(PROBE_NAME)?).await?.server_time,
    };
    let took = clock.now().since(sent);
    let middle = i128::from(before) + i128::try_from(took.as_micros() / 2).unwrap_or(0);
    Ok(Sample { took, ahead: time.map(|time| i128::from(time.as_micros()) - middle) })
}

/// Round-trip statistics: `p50` is the median and `p99` the 99th percentile.
struct RoundTrips {
    count: usize,
    p50: Duration,
    p99: Duration,
}

impl RoundTrips {
    fn of(samples: &[Sample]) -> Self {
        let mut took: Vec<_> = samples.iter().map(|sample| sample.took).collect();
        took.sort();
        let at = |percent: usize| {
            took.get(took.len() * percent / 100).or(took.last()).copied().unwrap_or_default()
        };
        Self { count: took.len(), p50: at(50), p99: at(99) }
    }

    fn check(&self) -> Check {
        let Self { count, p50, p99 } = self;
        Check::ok("round_trip", format!("p50 {}, p99 {} over {count} requests", millis(*p50), millis(*p99)))
    }

    fn check_ttl(&self, ttl: Duration, failover_ttl: Option<Duration>) -> Check {
        const NAME: &str = "ttl";
        let min_ttl = self.p50.saturating_mul(MIN_ROUND_TRIPS);
        // Of the limits that the TTL misses, this reports the highest.
        if let Some(least) = failover_ttl.filter(|least| ttl < *least && *least > min_ttl.max(MIN_TTL)) {
            return Check::warning(
                NAME,
                Code::SHORT_TTL,
                format!(
                    "a lease of {} may not survive a failover, if the servers have their default settings",
                    exact(ttl)
                ),
                format!("--ttl {} or more", exact(least)),
            );
        }
        if ttl < min_ttl {
            return Check::warning(
                NAME,
                Code::SHORT_TTL,
                format!("{} is less than {MIN_ROUND_TRIPS} round trips of {}", exact(ttl), millis(self.p50)),
                format!("--ttl {}s or more", min_ttl.max(MIN_TTL).as_secs() + 1),
            );
        }
        if ttl < MIN_TTL {
            return Check::warning(
                NAME,
                Code::SHORT_TTL,
                format!("{} is so short that an ordinary pause can expire the lease", exact(ttl)),
                format!("--ttl {} or more", exact(MIN_TTL)),
            );
        }
        Check::ok(NAME, format!("{} is more than {MIN_ROUND_TRIPS} round trips", exact(ttl)))
    }
}

/// Checks clock skew using the fastest sample, which has the smallest error.
fn check_clock(samples: &[Sample], reach: Reach) -> Check {
    const NAME: &str = "clock";
    let best = samples.iter().filter_map(|sample| Some((sample.took, sample.ahead?))).min();
    let Some((took, ahead)) = best else {
        return match reach {
            Reach::Process | Reach::Host => Check::ok(NAME, "the store uses this host's clock"),
            _ => Check::unknown(
                NAME,
                "cannot check: the store does not report its time",
                "compare the clocks by hand",
            ),
        };
    };
    let skew = Duration::from_micros(u64::try_from(ahead.unsigned_abs()).unwrap_or(u64::MAX));
    let uncertainty = took / 2;
    let direction = if ahead < 0 { "ahead of" } else { "behind" };
    let says = format!(
        "this host is {} {direction} the store, give or take {} (limit {})",
        millis(skew),
        millis(uncertainty),
        exact(MAX_SKEW)
    );
    if skew.saturating_sub(uncertainty) <= MAX_SKEW {
        return Check::ok(NAME, says);
    }
    let fix = "synchronize both clocks with NTP; skew does not affect leases, but it affects --once periods, \
             cron and displayed times";
    Check::warning(NAME, Code::CLOCKS, says, fix)
}

/// Warns about lock names that differ only by case.
fn check_case(names: Result<Vec<LockName>>) -> Check {
    const NAME: &str = "names";
    let names = match names {
        Ok(names) => names,
        Err(error) => return Check::inconclusive(NAME, &error),
    };
    let mut folded: BTreeMap<String, &LockName> = BTreeMap::new();
    for name in &names {
        if let Some(other) = folded.insert(name.as_str().to_lowercase(), name) {
            return Check::warning(
                NAME,
                Code::LETTER_CASE,
                format!("{other} and {name} differ only by case, so they do not exclude each other"),
                "use one of them everywhere",
            );
        }
    }
    let count = names.len();
    let live = if count == 1 { "1 name in use".to_owned() } else { format!("{count} names in use") };
    Check::ok(NAME, format!("{live}, no two that differ only by case"))
}

pub(crate) fn check_scope(reach: Reach) -> Check {
    let says = match reach {
        Reach::Process => "process: the locks are visible only in this process",
        Reach::Host => "host: locks of this machine only",
        _ => "fleet: all hosts that reach the store",
    };
    Check::ok("scope", says)
}

fn millis(duration: Duration) -> String {
    let millis = duration.as_secs_f64() * 1000.0;
    if millis < 10.0 { format!("{millis:.1} ms") } else { format!("{millis:.0} ms") }
}

/// Turns a store's report of a pooler into a warning if `ttl` is too short for one. Returns other checks unchanged.
fn check_pooler(check: Check, ttl: Duration) -> Check {
    if check.name != "pooler" || ttl >= MIN_POOLED_TTL {
        return check;
    }
    let message = format!(
        "{}: after a server restart, PgBouncer refuses queries for server_login_retry (15s), which can end a lease of {}",
        check.says,
        exact(ttl)
    );
    let fix = format!(
        "--ttl {}s or more, or set server_login_retry = 1 in pgbouncer.ini",
        MIN_POOLED_TTL.as_secs()
    );
    Check::warning(check.name, Code::SHORT_TTL, message, fix)
}

#[cfg(test)]
mod tests {
    use leasehold_core::Health;

    use super::*;

    fn sample(millis: u64, ahead_millis: Option<i128>) -> Sample {
        Sample { took: Duration::from_millis(millis), ahead: ahead_millis.map(|ahead| ahead * 1000) }
    }

    #[test]
    fn ttl_of_few_round_trips_warns() {
        let trips = RoundTrips::of(&[sample(400, None), sample(400, None), sample(900, None)]);
        assert_eq!(trips.check_ttl(Duration::from_secs(30), None).health, Health::Ok);
        let check = trips.check_ttl(Duration::from_secs(7), None);
        assert_eq!((check.health, check.code), (Health::Warning, Some(Code::SHORT_TTL)), "{check:?}");
        let near = RoundTrips::of(&[sample(1, None)]);
        assert_eq!(near.check_ttl(Duration::from_secs(2), None).health, Health::Warning);
        assert_eq!(near.check_ttl(Duration::from_secs(5), None).health, Health::Ok);
    }

    #[test]
    fn ttl_that_a_failover_outlasts_warns() {
        let failover_ttl = Some(Duration::from_secs(60));
        let fix = |millis, seconds| {
            RoundTrips::of(&[sample(millis, None)]).check_ttl(Duration::from_secs(seconds), failover_ttl).fix
        };
        assert_eq!(fix(1, 60), None);
        for (millis, seconds) in [(1, 30), (1, 2), (400, 7)] {
            assert_eq!(fix(millis, seconds).unwrap(), "--ttl 1m or more");
        }
        assert_eq!(fix(4000, 30).unwrap(), "--ttl 81s or more");
    }

    #[test]
    fn clock_skew_warns_only_beyond_the_measurement_error() {
        let health = |samples: &[Sample]| check_clock(samples, Reach::Fleet).health;
        assert_eq!(health(&[sample(1, Some(12))]), Health::Ok);
        assert_eq!(health(&[sample(1, Some(-2000))]), Health::Warning);
        assert_eq!(health(&[sample(4000, Some(2000))]), Health::Ok);
        // The fast sample takes precedence over the slow one.
        assert_eq!(health(&[sample(4000, Some(2000)), sample(2, Some(2000))]), Health::Warning);
        assert_eq!(health(&[sample(1, None)]), Health::Unknown);
        assert_eq!(check_clock(&[sample(1, None)], Reach::Host).health, Health::Ok);
        assert!(check_clock(&[sample(1, Some(2000))], Reach::Fleet).says.contains("behind the store"));
    }

    #[test]
    fn names_that_differ_only_by_case_warn() {
        let names = |texts: &[&str]| Ok(texts.iter().map(|text| LockName::parse(text).unwrap()).collect());
        assert_eq!(check_case(names(&["Report", "report:x"])).health, Health::Ok);
        let check = check_case(names(&["Report", "other", "report"]));
        assert_eq!(check.health, Health::Warning);
        assert!(check.says.starts_with("Report and report differ"), "{}", check.says);
    }
}
