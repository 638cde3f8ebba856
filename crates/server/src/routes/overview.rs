//! What the dashboard shows. It comes from the shared sample or a cache, so viewers add no load to the store.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Json;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use leasehold::bindings::IgnorePoison as _;
use leasehold::{BootTime, LockName};
use leasehold_query::events::WatchEvent;
use leasehold_query::format::millis;
use leasehold_query::json::{ErrorCode, Time};
use leasehold_query::view::{self, Scope};
use schemars::JsonSchema;
use serde::Serialize;

use super::App;
use super::call::{Call, answer};
use super::events::visible;
use super::inspect::{Runs, read_runs};
use crate::access::Right;
use crate::monitor::health::Summary;
use crate::monitor::jobs::LatestJobs;
use crate::monitor::sample::{Pause, SampledLock};
use crate::monitor::{FIRST_SAMPLE_WAIT, Latest};
use crate::options::Action;
use crate::problem::{Problem, Result};
use crate::stats::Handled;

const EVENTS: usize = 300;
const RUNS: usize = 200;
const CACHED_HISTORIES: usize = 256;
const MIN_HISTORY_AGE: Duration = Duration::from_secs(1);
/// The pause between refreshes of cached histories, as a multiple of the last one's duration.
const PAUSE_FACTOR: u32 = 100;

/// The state of the server and its store.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Overview<'a> {
    /// The server's time.
    now: Option<Time>,
    started_at: Option<Time>,
    version: &'a str,
    /// The store URL, without secrets.
    store: &'a str,
    namespace: &'a str,
    scope: Scope,
    /// The actions that the server allows, and for which the caller has the right on some name.
    allow: Vec<Action>,
    /// The name of the caller's token.
    user: Option<&'a str>,
    sample: Option<SampleTime>,
    /// The latest read of the list of jobs.
    jobs: Option<SampleTime>,
    /// When this server last noticed that the store has lost data.
    data_lost_at: Option<Time>,
    /// Why the store cannot be read.
    error: Option<String>,
    /// Why this server's notifications do not arrive.
    webhook_error: Option<String>,
    health: Summary,
    handled: &'a Handled,
    pauses: Vec<&'a Pause>,
    /// The newest events, oldest first.
    events: Vec<WatchEvent>,
    /// Some locks that were read again after the sample, such as those that this server has changed.
    updated: Vec<UpdatedLock<'a>>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct UpdatedLock<'a> {
    /// When it was read.
    at: Option<Time>,
    lock: &'a SampledLock,
}

#[derive(Debug, Serialize, JsonSchema)]
struct SampleTime {
    id: u64,
    at: Option<Time>,
    /// The pause before the next sample.
    interval_ms: u64,
}

impl SampleTime {
    fn new(at: u64, interval: Duration) -> Self {
        Self { id: at, at: Time::from_micros(at), interval_ms: millis(interval) }
    }
}

/// The locks of the latest sample.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct SampledLocks {
    id: u64,
    at: Option<Time>,
    /// The locks in use, and the free ones that have a history.
    locks: Vec<SampledLock>,
}

/// The checks that write nothing.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Checks {
    at: Option<Time>,
    checks: Vec<CheckResult>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct CheckResult {
    name: &'static str,
    /// `ok`, `unknown`, `warning` or `failed`.
    health: &'static str,
    says: String,
    fix: Option<String>,
    code: Option<ErrorCode>,
}

pub(super) async fn overview(call: Call) -> Response {
    let app = &*call.app;
    let client = &call.app.client;
    let (Latest { sample, failure, updates }, LatestJobs { list, failure: jobs_failure }) =
        tokio::join!(app.monitor.latest(), app.monitor.latest_jobs(FIRST_SAMPLE_WAIT));
    let pauses = updates.as_ref().map(|it| &it.pauses).or(sample.as_ref().map(|it| &it.pauses));
    let pauses = pauses.into_iter().flatten();
    let updated = updates.iter().flat_map(|it| &it.locks).filter(|it| call.caller.may_read(&it.name));
    let events = app.monitor.recent_events(EVENTS, |event| visible(&call.caller, event));
    let overview = Overview {
        now: Time::from_micros(client.clock().wall_micros()),
        started_at: Time::from_micros(app.started),
        version: env!("CARGO_PKG_VERSION"),
        store: client.store(),
        namespace: client.namespace(),
        scope: view::scope(client.capabilities().reach),
        allow: app
            .options
            .actions
            .iter()
            .copied()
            .filter(|it| call.caller.has_anywhere(it.right()))
            .collect(),
        user: call.caller.user(),
        sample: sample.as_ref().map(|it| SampleTime::new(it.at, it.interval)),
        data_lost_at: list.as_ref().and_then(|it| Time::from_micros(it.loss.as_ref()?.at)),
        jobs: list.map(|it| SampleTime::new(it.at, it.interval)),
        error: failure.or_else(|| app.monitor.health.failure()).or(jobs_failure).map(|it| it.0.detail),
        webhook_error: app.stats.posts.failure(),
        health: app.monitor.health.summary(),
        handled: &app.stats.handled,
        pauses: pauses.filter(|pause| call.caller.may_see_pause(&pause.pattern)).collect(),
        events: events.into_iter().map(WatchEvent::from).collect(),
        updated: updated.map(|it| UpdatedLock { at: Time::from_micros(it.at), lock: &it.lock }).collect(),
    };
    ([(header::CACHE_CONTROL, "no-store")], Json(overview)).into_response()
}

pub(super) async fn locks(call: Call) -> Result<Response> {
    let Latest { sample, failure, updates: _ } = call.app.monitor.latest().await;
    let sample = sample
        .ok_or_else(|| failure.unwrap_or_else(|| Problem::unavailable("the first sample is not ready")))?;
    let tag = format!("\"{}\"", sample.at);
    let headers = [
        (header::ETAG, &*tag),
        (header::CACHE_CONTROL, "no-store"),
        (header::CONTENT_TYPE, "application/json"),
    ];
    if call.header("if-none-match")?.is_some_and(|known| *known == tag) {
        return Ok((StatusCode::NOT_MODIFIED, headers).into_response());
    }
    let empty = SampledLocks { id: sample.at, at: Time::from_micros(sample.at), locks: Vec::new() };
    let empty = serde_json::to_string(&empty).unwrap_or_default();
    let readable = sample.locks.iter().filter(|(name, _)| call.caller.may_read(name));
    let locks: Vec<_> = readable.map(|(_, json)| json.as_str()).collect();
    Ok((headers, format!("{}{}]}}", empty.trim_end_matches([']', '}']), locks.join(","))).into_response())
}

pub(super) async fn doctor(call: Call) -> Json<Checks> {
    let (at, checks) = call.app.monitor.health.checkup().await;
    let checks = checks.iter().map(|check| CheckResult {
        name: check.name,
        health: check.health.as_str(),
        says: check.says.clone(),
        fix: check.fix.clone(),
        code: check.code.map(ErrorCode::from),
    });
    Json(Checks { at: Time::from_micros(at), checks: checks.collect() })
}

pub(super) async fn history(call: Call) -> Result<Response> {
    let name = call.name(Right::Read)?;
    let runs = call.app.histories.get(&call.app, &name).await;
    Ok(answer(&name, runs.map(|runs| Json(&*runs).into_response())))
}

/// The runs of the locks whose pages are open.
#[derive(Debug, Default)]
pub(super) struct Histories {
    cached: Mutex<HashMap<LockName, (BootTime, Arc<Runs>)>>,
    /// When the next refresh may start. It is locked during a read.
    next_refresh: tokio::sync::Mutex<BootTime>,
}

impl Histories {
    fn cached(&self) -> std::sync::MutexGuard<'_, HashMap<LockName, (BootTime, Arc<Runs>)>> {
        self.cached.lock().ignore_poison()
    }

    async fn get(&self, app: &App, name: &LockName) -> Result<Arc<Runs>> {
        let clock = app.client.clock();
        let mut next_refresh = self.next_refresh.lock().await;
        let began = clock.now();
        let cached = self.cached().get(name).cloned();
        if let Some((read_at, runs)) = cached
            && (began.since(read_at) < MIN_HISTORY_AGE || began < *next_refresh)
        {
            return Ok(runs);
        }
        let runs = Arc::new(read_runs(app, name, RUNS).await?);
        *next_refresh =
            began.after(clock.now().since(began).saturating_mul(PAUSE_FACTOR).min(Duration::from_secs(30)));
        let mut cached = self.cached();
        if cached.len() >= CACHED_HISTORIES {
            cached.clear();
        }
        cached.insert(name.clone(), (began, runs.clone()));
        Ok(runs)
    }
}
