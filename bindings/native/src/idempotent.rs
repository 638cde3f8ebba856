//! Idempotent calls. The binding runs the work between `begin` and `end`.

use std::ops::ControlFlow;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use leasehold::bindings::db::{Dialect, Placeholders, Transaction};
use leasehold::bindings::idempotent::{
    ABSENT_FINGERPRINT, Begun, Description, Lookup, Options, Remember, Replay, Run, Value,
};
use leasehold::bindings::lock::Setting;
use leasehold::{Lost, LostReason, Result};

use crate::lease::{self, Owner};
use crate::message::{Reply, Request};
use crate::worker::Handle;
use crate::{call, client, lookup};

/// A call that must read its row.
struct CallLookup {
    /// The name of its lock.
    name: String,
    lookup: Lookup,
}

impl lookup::Lookup for CallLookup {
    fn transaction(&self, dialect: Dialect, placeholders: Placeholders) -> Result<Transaction> {
        Transaction::of_lookup(&self.lookup, dialect, placeholders)
    }

    fn go_on(self: Box<Self>) -> BoxFuture<'static, Result<Reply>> {
        let Self { name, lookup } = *self;
        async move { describe(&name, lookup.go_on().await?).await }.boxed()
    }
}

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
        at_most: request.duration(),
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
            lookup::describe(CallLookup { name: name.to_owned(), lookup }, wait)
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
