//! Takes the library's steps of an idempotent call for a lease that only the store knows.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold::bindings::detached;
use leasehold::bindings::timeout_of;
use leasehold::config::exact;
use leasehold::jobs::idempotent::stored::{Missing, Replay, Stored, Value};
use leasehold::jobs::idempotent::{Fingerprint, job_options};
use leasehold::jobs::{FinishedRun, HeldLease, JobSettings, RunEnd, Runner, Warning, WorkResult};
use leasehold::markers::token_of;
use leasehold::{Code, Error, LockName, Marker, MarkerOutcome, Owner};
use leasehold_query::format::host_of;
use serde::{Deserialize, Serialize};

use super::Leases;
use super::handle::Handle;
use super::request::{AcquireOptions, Request, duration, parse_label};
use crate::problem::{Problem, Result};

/// What an idempotent acquire has besides its job. The lease's handle carries it to the release.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Idempotent {
    fingerprint: Option<Fingerprint>,
    /// The host that holds the lease. The marker names it, and the release need not ask the store.
    holder: Option<String>,
}

impl Idempotent {
    /// Adds what the release needs to know of the lease.
    pub(super) fn granted(&self, owner: &Owner) -> Self {
        Self { fingerprint: self.fingerprint.clone(), holder: Some(owner.host.clone()) }
    }

    /// Returns what tells this request from others with its key. It is empty without a fingerprint.
    pub(super) fn content(&self) -> Vec<u8> {
        self.fingerprint.as_ref().and_then(|hash| serde_json::to_vec(hash).ok()).unwrap_or_default()
    }

    /// Adds the stored result to the refusal of a key that is done, or says why the caller gets none.
    pub(super) fn replay(&self, name: &LockName, marker: &Marker, done: Problem) -> Problem {
        match Replay::of_marker(name.as_str(), marker, self.fingerprint.as_ref()) {
            Ok(replay) => done.with_result(replay),
            Err(error) if error.code() == Code::NO_RESULT => done.because(&error),
            Err(error) => error.into(),
        }
    }
}

impl Leases {
    /// Validates an acquire with `idempotent`.
    pub(super) fn idempotent_request(
        &self,
        name: LockName,
        options: AcquireOptions,
        owner: Owner,
    ) -> Result<Request> {
        let AcquireOptions { ttl, wait, note, holder, at_most, fingerprint, remember, .. } = options.clone();
        let plain = AcquireOptions { ttl, wait, note, holder, at_most, ..AcquireOptions::default() };
        let idempotent = options.idempotent;
        if options != (AcquireOptions { idempotent, fingerprint, remember, ..plain.clone() }) {
            return Err(Problem::invalid(
                "idempotent can be combined only with fingerprint, remember, at_most, ttl, wait, note and holder",
            ));
        }
        let file = self.config.lock(name.as_str());
        let ttl = plain.ttl.clone().or_else(|| file.ttl.as_ref().map(|ttl| exact(ttl.value)));
        let has_wait = plain.wait.is_some();
        let request = self.request(name, AcquireOptions { ttl, ..plain }, owner)?;
        let remember = options.remember.map(|text| duration("remember", &text)).transpose()?;
        let at_most = options.at_most.map(|text| duration("at_most", &text)).transpose()?;
        let job = job_options(has_wait.then_some(request.wait), remember, at_most, request.ttl, &file);
        let settings = JobSettings::resolve(job, &file).map_err(Error::from)?;
        settings.check().map_err(Error::from)?;
        let fingerprint =
            options.fingerprint.map(|text| Fingerprint::new(request.name.as_str(), text.as_bytes()));
        let call = Idempotent { fingerprint, ..Idempotent::default() };
        Ok(request.into_idempotent(settings, call, &self.client))
    }

    /// Marks the key as done with this value, even if the lease has ended, and releases the lease. Returns why later
    /// callers get no result, if they do not. After an error of the store, the client can repeat the release.
    pub(crate) async fn store_result(
        &self,
        name: &LockName,
        handle: &Handle,
        caller: &Owner,
        value: Value,
    ) -> Result<Option<Missing>> {
        let client = &self.client;
        let (saved, spec) = self.restore(name, handle)?;
        let Idempotent { fingerprint, holder } = handle.idempotent.clone().unwrap_or_default();
        let mut owner = caller.clone();
        if let Some(holder) = holder
            && let Ok(host) = parse_label("holder", &holder)
        {
            owner.host = host;
        }
        // The marker is the first request of this release, and may meet a connection that has been closed.
        let runner = Runner { owner: Arc::new(owner), token: handle.token, retry_for: timeout_of(client) };
        let run = saved.resume(spec, client, runner)?;
        let stored = Stored::new(fingerprint, value);
        // A call has no record and no cooldown, so nothing depends on how long it took.
        let end = RunEnd { remembered: stored.text(), ..RunEnd::new(WorkResult::Succeeded, Duration::ZERO) };
        let lease = CallsLease { leases: self, name, handle, is_released: AtomicBool::new(false) };
        // Once the result is stored, a lease that cannot be released keeps nobody waiting for longer than its TTL.
        let FinishedRun { marked, warning, .. } = run.finish(client, &end, &lease).await;
        marked?;
        match warning {
            // The client has repeated its release.
            Some(Warning::RanTwice(first)) if token_of(&first) == Some(handle.token) => {
                Ok(Stored::missing_from(&first))
            }
            Some(Warning::RanTwice(first)) => {
                let detail =
                    format!("{} has stored its result first, so the work ran twice", host_of(&first.by));
                self.warn(name, Some(Warning::RanTwice(first)));
                Err(Problem::lost(detail).hint("check for duplicate effects"))
            }
            warning => {
                let is_refused = matches!(warning, Some(Warning::WithoutResult(_)));
                self.warn(name, warning);
                Ok(stored.missing().or(is_refused.then_some(Missing::NoRoom)))
            }
        }
    }
}

/// The lease of a call whose result is being stored. It may have ended.
struct CallsLease<'a> {
    leases: &'a Leases,
    name: &'a LockName,
    handle: &'a Handle,
    /// Whether the request with the marker has released it.
    is_released: AtomicBool,
}

impl HeldLease for CallsLease<'_> {
    async fn release_with(&self, cooldown: Option<(Duration, String)>) -> leasehold::Result<()> {
        if self.is_released.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.leases.release_claim(self.name, self.handle, cooldown).await
    }

    async fn mark_and_release(&self, marker: Marker) -> Option<leasehold::Result<MarkerOutcome>> {
        let sent =
            detached::mark_and_release(&self.leases.client, marker, self.handle.id).await.transpose()?;
        if let Ok((_, true)) = sent {
            self.is_released.store(true, Ordering::Relaxed);
            self.leases.stats.released(self.name, self.handle.token, &Ok(()));
        }
        Some(sent.map(|(outcome, _)| outcome))
    }

    fn is_release_repeated(&self) -> bool {
        true
    }
}
