//! Tries each feature once as the client's user, and reports those that the store lacks.

use std::rc::Rc;
use std::time::Duration;

use futures_util::FutureExt as _;
use leasehold_core::{
    Check, ClaimId, Error, ErrorDetail, Ledger, LockModeSupport, LockName, Marker, MarkerKind, Op, Record,
    RecordId, RecordKind, Result, StoreError, StoreErrorKind,
};

use super::{PROBE_NAME, millis};
use crate::client::Leasehold;
use crate::engine::Engine;
use crate::engine::ops::trial::Trial;
use crate::engine::options::parse_note;
use crate::history::RecordText;

/// The TTL of the trial lock, if the store allows it, and the lifetime of the trial marker.
const TRIAL_TTL: Duration = Duration::from_secs(30);
const NOTE: &str = "leasehold doctor test";
/// How many records to search for the one that was written. Other hosts may run `doctor` at the same time.
const RECENT_RECORDS: usize = 100;

impl Leasehold {
    /// Returns one check for each feature, or only the first if no lock can be acquired.
    pub(super) async fn try_features(&self) -> Result<Vec<Check>> {
        let key = format!("{:08x}", u128::from_be_bytes(ClaimId::random()?.to_bytes()) >> 96);
        let name = format!("{PROBE_NAME}:{key}");
        let ttls = &self.capabilities().ttl;
        let ttl = TRIAL_TTL.max(*ttls.start()).min(*ttls.end());
        let started = self.clock().now();
        if let Err(error) = self.try_lock(&name, ttl).await {
            return Ok(vec![Check::failed_by("trial", &error)]);
        }
        let took = millis(self.clock().now().since(started));
        let mut checks = vec![Check::ok("trial", format!("acquired and released a lock in {took}"))];

        let full = |name: &str| LockName::parse(name)?.within(&self.namespace);
        let name = full(&name)?;
        let probe = full(PROBE_NAME)?;
        let pauses = full(Marker::PAUSES)?;
        let note = parse_note(NOTE)?;
        // On the engine, so that the cleanup finishes even if this future is dropped.
        let rest = move |engine: Rc<Engine>| {
            async move {
                let shares = engine.store.capabilities().lock_modes;
                let mut checks = try_claims(Trial::new(&engine, name, ttl, note), shares).await;
                checks.extend(try_ledger(&engine, &probe, &pauses, key).await);
                checks
            }
            .boxed_local()
        };
        checks.extend(self.client.on_engine(rest).await?);
        Ok(checks)
    }

    async fn try_lock(&self, name: &str, ttl: Duration) -> Result<()> {
        self.lock(name).ttl(ttl).note(NOTE).attempt().await?.release().await
    }
}

async fn try_claims(mut trial: Trial<'_>, shares: LockModeSupport) -> Vec<Check> {
    let renewed = trial.renew().await.and(trial.clean_up().await);
    let waited = trial.wait().await;
    let waiting = match (waited, trial.clean_up().await) {
        (Err(error), _) | (_, Err(error)) => Check::failed_by("waiting", &error),
        (Ok(Ok(())), Ok(())) => Check::ok("waiting", "a waiter got the lock when it was released"),
        (Ok(Err(error)), Ok(())) => {
            let says = format!("waiters are not woken, so they get a released lock late: {error}");
            let fix = error.help().unwrap_or_else(|| format!("leasehold explain {}", error.code()));
            Check::warning("waiting", error.code(), says, fix)
        }
    };
    let shared = if shares == LockModeSupport::Exclusive {
        unsupported("shared", "shared locks and semaphores")
    } else {
        let shared = trial.share().await.and(trial.clean_up().await);
        check("shared", "two shared claims held one lock", shared)
    };
    vec![check("renewal", "renewed a lease", renewed), waiting, shared]
}

async fn try_ledger(engine: &Engine, name: &LockName, pauses: &LockName, key: String) -> [Check; 2] {
    let Some(ledger) = engine.store.ledger() else {
        return [unsupported("markers", "--once and pauses"), unsupported("records", "history")];
    };
    let by = engine.shared.owner.id();
    let age = Duration::ZERO;
    let marker = Marker {
        kind: MarkerKind::Once,
        name: name.clone(),
        key,
        by: by.clone(),
        text: "{}".to_owned(),
        lasting: TRIAL_TTL,
        age,
    };
    let record = RecordText::event("doctor").record(RecordKind::Event, name.clone(), by);
    let markers = match try_marker(engine, ledger, &marker, pauses).await {
        Ok(true) => Check::ok("markers", "wrote, read and removed a marker"),
        Ok(false) => Check::ok("markers", "wrote and read a marker; forget and resume need every node"),
        Err(error) => Check::failed_by("markers", &error),
    };
    [markers, check("records", "wrote and read a history record", try_record(engine, ledger, &record).await)]
}

/// Returns whether the marker was removed from all of the store's nodes. If not, it soon expires.
async fn try_marker(
    engine: &Engine,
    ledger: &dyn Ledger,
    marker: &Marker,
    pauses: &LockName,
) -> Result<bool> {
    let Marker { kind, name, key, .. } = marker;
    request(engine, pauses, || ledger.markers(MarkerKind::Pause, pauses)).await?;
    request(engine, name, || ledger.mark(marker)).await?;
    let found = request(engine, name, || ledger.markers(*kind, name)).await;
    let remove = || async move {
        match ledger.unmark(*kind, name, key).await {
            Err(error) if error.detail() == Some(&ErrorDetail::MissedNodes) => Ok(false),
            removed => removed.map(|_| true),
        }
    };
    let removed = request(engine, name, remove).await;
    if !found?.iter().any(|found| found.key == *key) {
        return Err(not_kept(engine, name, "marker"));
    }
    removed
}

async fn try_record(engine: &Engine, ledger: &dyn Ledger, record: &Record) -> Result<()> {
    let name = &record.name;
    let id = request(engine, name, || ledger.record(record)).await?;
    let found =
        request(engine, name, || ledger.records(Some(name), RecordId::default(), RECENT_RECORDS)).await?;
    if found.iter().any(|(found, _)| *found == id) { Ok(()) } else { Err(not_kept(engine, name, "record")) }
}

async fn request<T, F: Future<Output = Result<T>>>(
    engine: &Engine,
    name: &LockName,
    send: impl Fn() -> F,
) -> Result<T> {
    engine.call_with_retries(Op::Ledger, Some(name), send).await
}

fn not_kept(engine: &Engine, name: &LockName, what: &str) -> Error {
    StoreError::new(StoreErrorKind::Unavailable, Op::Ledger, &engine.store_name)
        .about(name)
        .with_message(format!("the store accepted a {what} but did not return it"))
        .help("check whether reads go to a replica, and whether the server evicts data")
        .into()
}

fn check(name: &'static str, says: &str, result: Result<()>) -> Check {
    result.map_or_else(|error| Check::failed_by(name, &error), |()| Check::ok(name, says))
}

fn unsupported(name: &'static str, feature: &str) -> Check {
    Check::skipped(name, format!("this store does not support {feature}"))
}
