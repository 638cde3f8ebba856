//! Idempotent calls. The binding runs the work between `begin` and `end`.

use std::ops::ControlFlow;

use leasehold::bindings::idempotent::{
    ABSENT_FINGERPRINT, Begun, Description, Lookup, Options, Remember, Replay, Run, Value,
};
use leasehold::bindings::lock::Setting;
use leasehold::{Lost, LostReason, Result};

use crate::handles::Table;
use crate::lease::{self, Owner};
use crate::message::{Reply, Request};
use crate::worker::{Handle, Worker};
use crate::{call, client};

/// What the result of [`begin_in`] starts with if the binding must read the row. A replay has 0, and a run 1.
const LOOKUP: i64 = 2;

/// Each has the name of its lock.
static LOOKUPS: Table<(String, Lookup)> = Table::new();

/// Reads `FOREVER`, or `FOR` and a duration, which is not set for the default.
fn read_remember(request: &mut Request<'_>) -> Option<Remember> {
    match request.text().as_str() {
        "FOREVER" => Some(Remember::Forever),
        _ => request.duration().map(Remember::For),
    }
}

/// Reads whether the option was given, and its optional text.
pub(crate) fn read_fingerprint(request: &mut Request<'_>) -> Option<Vec<u8>> {
    let is_given = request.flag();
    let content = request.optional_text().map_or_else(|| ABSENT_FINGERPRINT.to_vec(), String::into_bytes);
    is_given.then_some(content)
}

/// Reads what the binding writes.
pub(crate) fn read_description(request: &mut Request<'_>) -> Result<Description> {
    let key = request.text();
    let mut options = Options {
        fingerprint: read_fingerprint(request),
        wait: request.duration(),
        remember: read_remember(request),
        lock: request.duration().map(Setting::Ttl).into_iter().collect(),
        canonical: request.optional_text().map(String::into_bytes),
    };
    options.lock.extend(request.optional_text().map(Setting::Note));
    Description::new(key, options)
}

/// The result says whether the caller must do the work, and then has its lease, or the stored result as JSON and as text.
pub fn begin(client: Handle, mut request: Request<'_>) -> Result<Reply> {
    let client = client::get(client)?;
    let description = read_description(&mut request)?;
    call::start(async move {
        Ok(match description.begin(&client).await? {
            ControlFlow::Continue(run) => describe_run(description.name(), run).await,
            ControlFlow::Break(replay) => describe_replay(&replay),
        })
    })
}

async fn describe_run(name: &str, run: Run) -> Reply {
    lease::hold(Reply::done().flag(true), &[name.to_owned()], run.leases(), Some(Owner::Call(run))).await
}

fn describe_replay(replay: &Replay) -> Reply {
    Reply::done().flag(false).text(replay.json()).text(&replay.text())
}

async fn describe(name: &str, begun: Begun) -> Result<Reply> {
    Ok(match begun {
        Begun::Run(run) => describe_run(name, run).await,
        Begun::Replay(replay) => describe_replay(&replay),
        Begun::Lookup(lookup) => {
            let wait = lookup.connection_wait()?;
            Reply::done().number(LOOKUP).number(LOOKUPS.add((name.to_owned(), lookup))).duration(Some(wait))
        }
    })
}

/// Like [`begin`], for a call with `db`. The result may also be the handle of a lookup, and its wait for a connection.
pub fn begin_in(client: Handle, mut request: Request<'_>) -> Result<Reply> {
    let client = client::get(client)?;
    let description = read_description(&mut request)?;
    let is_joined = request.flag();
    call::start(
        async move { describe(description.name(), description.begin_in(&client, is_joined).await?).await },
    )
}

/// Reads a lookup. `read` must not wait.
pub(crate) fn read_lookup<R>(lookup: Handle, read: impl FnOnce(&Lookup) -> R) -> Result<R, Lost> {
    LOOKUPS.read(lookup, |(_, lookup)| read(lookup)).ok_or(Lost::new(LostReason::Released))
}

/// Frees a lookup whose row has been read, and starts a call with a result like that of [`begin_in`].
pub fn continue_lookup(lookup: Handle, _: Request<'_>) -> Result<Reply> {
    let (name, lookup) = LOOKUPS.remove(lookup).ok_or(Lost::new(LostReason::Released))?;
    call::start(async move { describe(&name, lookup.go_on().await?).await })
}

/// Frees a lookup. It does nothing a second time.
pub fn end_lookup(lookup: Handle, _: Request<'_>) -> Result<Reply> {
    drop(LOOKUPS.remove(lookup));
    Ok(Reply::done())
}

/// Reads the result of the work, if the request has an encoding.
pub(crate) fn read_value(request: &mut Request<'_>) -> Option<Value> {
    request.optional_text().map(|encoding| match encoding.as_str() {
        "TEXT" => Value::Text(request.text()),
        "JSON" => Value::Json(request.text()),
        _ => Value::Unencodable,
    })
}

/// Stores the result and releases the lease. A request without an encoding says that the work has thrown.
pub fn end(lease: Handle, mut request: Request<'_>) -> Result<Reply> {
    let Some(Owner::Call(run)) = lease::take(lease).and_then(|held| held.owner) else {
        return Err(Lost::new(LostReason::Released).into());
    };
    let value = read_value(&mut request);
    call::start(async move {
        match value {
            Some(value) => run.finish(value).await,
            None => run.fail().await,
        }
        Ok(Reply::done())
    })
}

/// Always fails, with the error for a stored result that the caller's codec cannot decode.
pub fn refuse_replay(_: Handle, mut request: Request<'_>) -> Result<Reply> {
    Err(read_description(&mut request)?.undecodable())
}

/// Starts a call that removes a key's result, and says whether there was one.
pub fn forget(client: Handle, mut request: Request<'_>) -> Result<Reply> {
    let client = client::get(client)?;
    let description = read_description(&mut request)?;
    call::start(async move { Ok(Reply::done().flag(description.forget(&client).await?)) })
}

/// Frees a worker's lookups.
pub(crate) fn end_worker(worker: &Worker) {
    drop(LOOKUPS.remove_all(worker));
}
