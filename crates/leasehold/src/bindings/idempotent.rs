//! Idempotent calls whose work the caller runs itself, between a begin and a finish.
//!
//! 1. Build a [`Description`] from the key and the options.
//! 2. [`Description::begin`] waits for a concurrent caller, and returns the stored result or a [`Run`].
//! 3. With a run, do the work, and do not interrupt it if its lease is lost. Then encode the value and call
//!    [`Run::finish`], or call [`Run::fail`] after an exception.
//! 4. Give the first caller its own value. If the encoded form would lose or reveal data, store [`Value::Unencodable`].
//!
//! A call with `db` starts with [`Description::begin_in`] instead, which may first ask for a [`Lookup`].

use std::ops::ControlFlow;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use leasehold_core::{Code, ConfigError, Error, Result};
use leasehold_fence::work::Row;

use super::leases;
use super::lock::{Setting, configure};
use crate::client::Leasehold;
use crate::db::{guard, lookup};
pub use crate::jobs::idempotent::Remember;
pub use crate::jobs::idempotent::stored::{MAX_RESULT_BYTES, Replay, Value};
use crate::jobs::idempotent::{self, Idempotent, IdempotentRun};
use crate::lease::Lease;

/// The content of a fingerprint that was given, but has evaluated to nothing. It is not UTF-8, so it equals no text.
pub const ABSENT_FINGERPRINT: &[u8] = b"\xffabsent";

/// Returns whether the text of the option `remember` stands for [`Remember::Forever`]. Any other text is a duration.
pub fn is_forever(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("forever")
}

/// The options of an idempotent call, as the caller wrote them.
#[derive(Clone, Default)]
pub struct Options {
    /// What identifies the request's content. Pass text as UTF-8, so that all languages agree. Only its hash is stored.
    pub fingerprint: Option<Vec<u8>>,
    /// The same in a form in which equal requests are equal. It decides if the stored call has one too.
    pub canonical: Option<Vec<u8>>,
    /// How long to wait for a concurrent caller. Defaults to two TTLs, and at least 10 seconds.
    pub wait: Option<Duration>,
    /// How long the result is kept. Defaults to for ever with `db`, and otherwise to 24 hours.
    pub remember: Option<Remember>,
    /// For how long the work may hold the key. Defaults to no limit.
    pub at_most: Option<Duration>,
    /// The options of the key's lock. Offer [`Setting::Ttl`] and [`Setting::Note`].
    pub lock: Vec<Setting>,
}

/// A call with one key, which is not yet bound to a client.
#[derive(Clone)]
pub struct Description {
    key: String,
    name: String,
    options: Options,
}

impl Description {
    /// Describes a call. The key may be any text. Fails with `Code::VALUE` if it is empty.
    pub fn new(key: String, options: Options) -> Result<Self> {
        let name = idempotent::lock_name(&key)?.to_string();
        Ok(Self { key, name, options })
    }

    /// Replaces the fingerprint and its canonical form, for a caller that computes them for each call.
    #[must_use]
    pub fn with_fingerprint(mut self, fingerprint: Option<Vec<u8>>, canonical: Option<Vec<u8>>) -> Self {
        self.options.canonical = canonical;
        self.options.fingerprint = fingerprint;
        self
    }

    /// Returns the name of the key's lock, without its namespace. It is the key itself if that is a plain name.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn bind(&self, client: &Leasehold) -> Idempotent {
        let Options { fingerprint, canonical, wait, remember, at_most, lock } = &self.options;
        let mut call = client.unchecked_call(&self.key).with_lock(|own| configure(own, lock));
        if let Some(fingerprint) = fingerprint {
            call = call.fingerprint(fingerprint);
        }
        if let Some(canonical) = canonical {
            call = call.canonical(canonical);
        }
        if let Some(wait) = wait {
            call = call.wait(*wait);
        }
        if let Some(limit) = at_most {
            call = call.at_most(*limit);
        }
        match remember {
            Some(Remember::For(duration)) => call.remember(*duration),
            Some(Remember::Forever) => call.remember_forever(),
            None => call,
        }
    }

    /// Returns the stored result (`Break`), or a run whose work this caller must do (`Continue`). Cancel safe.
    ///
    /// Besides the errors of an acquire, it fails with:
    ///
    /// | error | when |
    /// |---|---|
    /// | `Error::Busy` | another caller was still working when the wait ran out |
    /// | `Error::Config` with `Code::FINGERPRINT` | the key was used with another fingerprint |
    /// | `Error::Config` with `Code::NO_RESULT` | the work is done, but its result was not stored |
    ///
    /// Give each of the last two an exception type of its own.
    pub async fn begin(&self, client: &Leasehold) -> Result<ControlFlow<Replay, Run>> {
        Ok(Box::pin(self.bind(client).begin()).await?.map_continue(Run))
    }

    /// Like [`begin`](Self::begin), for a call with `db`. It `is_joined` if its connection has an open transaction.
    pub async fn begin_in(&self, client: &Leasehold, is_joined: bool) -> Result<Begun> {
        Box::pin(lookup::begin(&self.bind(client), is_joined)).await.map(Begun::new)
    }

    /// Returns the error, with `Code::NO_RESULT`, for a replay that the caller's codec cannot decode.
    pub fn undecodable(&self) -> Error {
        idempotent::stored::undecodable(&self.name)
    }

    /// Deletes the stored result, so that the next caller does the work again. Returns whether the key was done.
    pub async fn forget(&self, client: &Leasehold) -> Result<bool> {
        Box::pin(self.bind(client).forget()).await
    }
}

impl std::fmt::Debug for Options {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Options").finish_non_exhaustive()
    }
}

impl std::fmt::Debug for Description {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Description").field("name", &self.name).finish_non_exhaustive()
    }
}

/// How far the begin of a call with `db` has got.
#[derive(Debug)]
pub enum Begun {
    /// The caller has the key's lease, and opens its transaction.
    Run(Run),
    /// The work is done.
    Replay(Replay),
    /// The caller must read the key's row.
    Lookup(Lookup),
}

impl Begun {
    fn new(begun: lookup::Begun) -> Self {
        match begun {
            lookup::Begun::Run(run) => Self::Run(Run(run)),
            lookup::Begun::Replay(replay) => Self::Replay(replay),
            lookup::Begun::Lookup(lookup) => Self::Lookup(Lookup { lookup, found: Arc::default() }),
        }
    }
}

/// A call that holds no lease, and must read its row. Run its [transaction](super::db::Transaction::of_lookup), give the connection
/// back, and [go on](Self::go_on).
#[derive(Debug)]
pub struct Lookup {
    pub(super) lookup: Box<lookup::Lookup>,
    /// Set by the read.
    pub(super) found: Arc<OnceLock<Option<Row>>>,
}

impl Lookup {
    /// Returns how long the read may wait for a connection of a pool.
    pub fn connection_wait(&self) -> Result<Duration> {
        self.lookup.connection_wait()
    }

    /// Goes on with what the read has found. It may wait for a concurrent caller, and fails as [`Description::begin`] does.
    pub async fn go_on(self) -> Result<Begun> {
        let Some(row) = self.found.get().cloned() else {
            return Err(ConfigError::new("the row has not been read").code(Code::BUG).into());
        };
        Box::pin(self.lookup.go_on(row)).await.map(Begun::new)
    }
}

/// A call whose work this caller does. If it is dropped, nothing is stored and the next caller does the work.
#[derive(Debug)]
pub struct Run(pub(super) IdempotentRun);

impl Run {
    /// Returns a handle to the key's lease, which does not release it.
    pub fn leases(&self) -> Vec<Lease> {
        vec![leases::view_with_origin(self.0.lease())]
    }

    /// Returns how long its work may wait for a connection of a pool.
    pub fn connection_wait(&self) -> Duration {
        guard::connection_wait(guard::wait_of(&self.0.run, true), self.0.lease().ttl())
    }

    /// Marks the key as done with this value, also if the lease was lost, and releases the lease.
    ///
    /// It cannot fail, because the work has taken effect and its caller must get the value. A value that is too large or
    /// not encodable still marks the key. That is logged, and so is a marker that could not be written within one TTL.
    /// Do not let an interrupt keep it from being polled once: after that, the write goes on if the future is dropped.
    pub async fn finish(self, value: Value) {
        Box::pin(self.0.finish(value)).await;
    }

    /// Releases the lease after the work has thrown. Nothing is stored, so the next caller does the work.
    pub async fn fail(self) {
        Box::pin(self.0.fail()).await;
    }
}
