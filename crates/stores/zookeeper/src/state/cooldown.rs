//! Cooldown nodes: their format, and how long they last by the server's clock.

use std::time::Duration;

use leasehold_core::store_support::encode_cooldown;
use leasehold_core::{Cooldown, Note, Owner, encoding};

use crate::conn::Session;
use crate::conn::protocol::{Error, Permission, Stat};
use crate::error::{Failure, Result};
use crate::state::Context;

/// The number of fields in a cooldown node. A deferred cooldown has two more.
const COOLDOWN_FIELDS: usize = 7;

/// A cooldown node, which may have expired.
#[derive(Debug, Clone)]
pub(crate) struct CooldownEntry {
    /// The node's path.
    pub(crate) path: String,
    /// The start of the cooldown, in server milliseconds. `lasting` counts from here.
    since: i64,
    lasting: Duration,
    /// When the node was last written. `delay` is the lock delay after the lease ends, and `session_lifetime`
    /// is the timeout of the lease's session. A `session_lifetime` of zero means that the lease is known to
    /// have ended at `written`.
    written: i64,
    delay: Duration,
    session_lifetime: Duration,
    by: Owner,
    note: Note,
    pub(crate) version: i32,
    pub(crate) mzxid: i64,
}

impl CooldownEntry {
    /// Parses the cooldown node at `path`.
    pub(crate) fn parse(path: String, data: &[u8], stat: &Stat) -> Result<Self> {
        let malformed = || Failure::malformed("invalid cooldown node");
        let fields = encoding::read(data).ok_or_else(malformed)?;
        let (base, extra) = fields.split_at_checked(COOLDOWN_FIELDS).ok_or_else(malformed)?;
        let Cooldown { left: lasting, by, note } = Cooldown::of_words(base).ok_or_else(malformed)?;
        let millis = |at: usize| extra.get(at).and_then(|word| word.parse().ok()).map(Duration::from_millis);
        let delay = millis(0).unwrap_or_default();
        let session_lifetime = millis(1).unwrap_or_default();
        let Stat { ctime, mtime: written, mzxid, version, .. } = *stat;
        // A deferred cooldown is rewritten on renewal, but `at_least` counts from the grant.
        let since = if extra.is_empty() { written } else { ctime };
        Ok(Self { path, since, lasting, written, delay, session_lifetime, by, note, version, mzxid })
    }

    /// Encodes the deferred cooldown of a lease whose session timeout is `session_lifetime`.
    pub(crate) fn encode_deferred(
        at_least: Duration,
        delay: Duration,
        session_lifetime: Duration,
        by: &Owner,
        note: &Note,
    ) -> Vec<u8> {
        let extra = format!(" {} {}", delay.as_millis(), session_lifetime.as_millis());
        [encode_cooldown(at_least, by, note), extra.into_bytes()].concat()
    }

    /// Returns the data that records `now` as the end of the lease. `None` if an end is recorded already, or
    /// if the lease must have ended earlier: recording `now` would then restart the delay.
    pub(crate) fn encode_ended_at(&self, now: i64) -> Option<Vec<u8>> {
        let Self { lasting, delay, session_lifetime, by, note, .. } = self;
        let elapsed = Duration::from_millis(u64::try_from(now.saturating_sub(self.written)).unwrap_or(0));
        (!session_lifetime.is_zero() && !delay.is_zero() && elapsed < latest_end(*session_lifetime))
            .then(|| Self::encode_deferred(*lasting, *delay, Duration::ZERO, by, note))
    }

    /// Returns the remaining cooldown at server time `now`, or `None` if it has expired.
    pub(crate) fn remaining(&self, now: i64) -> Option<Cooldown> {
        let elapsed =
            |since: i64| Duration::from_millis(u64::try_from(now.saturating_sub(since)).unwrap_or(0));
        let delayed = if self.delay.is_zero() {
            Duration::ZERO
        } else {
            latest_end(self.session_lifetime) + self.delay
        };
        let left = self.lasting.saturating_sub(elapsed(self.since));
        let left = left.max(delayed.saturating_sub(elapsed(self.written)));
        (!left.is_zero()).then(|| Cooldown { left, by: self.by.clone(), note: self.note.clone() })
    }
}

/// Returns the server time in milliseconds, by writing a node and taking its modification time.
pub(crate) async fn server_time(cx: &Context, session: &Session) -> Result<i64> {
    let clock = cx.paths.clock();
    for _ in 0..2 {
        match session.try_call(session.client().set_data(&clock, b"", None)).await? {
            Ok(stat) => return Ok(stat.mtime),
            Err(Error::NoNode) => session.ensure_common(&clock, Permission::WRITE).await?,
            Err(error) => return Err(error.into()),
        }
    }
    Err(Failure::malformed("a node was deleted right after it was created"))
}

/// Returns an upper bound on the time from a lease's last recorded write to its end. The session gets
/// heartbeats for a while after the last renewal, and then lasts for one more timeout.
fn latest_end(session_lifetime: Duration) -> Duration {
    2 * session_lifetime
}
