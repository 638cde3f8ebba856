//! Renews many plain leases with `SET .. IFEQ`, which costs the server a third less than the script.
//!
//! The command needs the lease's whole value, which the client knows only if the fast path granted it and nothing has
//! changed since. A mismatch therefore proves no loss, and the script decides.

use std::fmt::Write as _;
use std::sync::atomic::Ordering;

use leasehold_core::{Renew, ServerTime};
use redis::Value;

use super::Context;
use super::renew::DiscardIfUnanswered;
use crate::conn::link::Connection;
use crate::error::Result;
use crate::schema::claim::{FastLease, key_ttl};
use crate::schema::keys::{Hex, append_joined};
use crate::schema::reply::Reply;

/// Fewer leases save too little to risk a second round trip.
const MIN_LEASES: usize = 16;
/// A link is slow if a round trip takes longer than the timeout divided by this.
const SLOW_DIVISOR: u32 = 4;

impl Context {
    /// Tries to renew leases whose tenure is unchanged and whose tombstones need no extension. Returns for each the server
    /// time if it was renewed.
    pub(super) async fn renew_natively(&self, batch: &[&Renew]) -> Result<Vec<Option<ServerTime>>> {
        let is_worthwhile = batch.len() >= MIN_LEASES
            && self.settings.min_replicas == 0
            && self.quorum.is_none()
            && self.renews_natively.load(Ordering::Relaxed);
        let suits = |conn: &Connection| conn.has_set_ifeq && !conn.safe_key_rule().is_sharded();
        if !is_worthwhile || !self.router.ready_connection().is_some_and(|conn| suits(&conn)) {
            return Ok(Vec::new());
        }
        let attempt = self.router.route("").next_attempt().await?;
        let mut pipeline = redis::Pipeline::with_capacity(batch.len() + 1);
        pipeline.cmd("TIME");
        let mut value = String::new();
        for Renew { claim, tenure, .. } in batch {
            value.clear();
            // Writing to a `String` cannot fail.
            let _done = write!(value, "{}{}", Hex(claim.id), FastLease { claim, token: Some(tenure.token) });
            let mut set = redis::Cmd::with_capacity(7, 2 * value.len() + 80);
            append_joined(&[self.prefix().as_bytes(), claim.name.as_str().as_bytes()], set.arg("SET"));
            set.arg(&value).arg("IFEQ").arg(&value).arg("PX").arg(key_ttl(claim));
            pipeline.add_command(set);
        }
        let sent = self.clock.now();
        let mut guard = DiscardIfUnanswered { conn: &attempt.conn, answered: false };
        let reply = attempt.node.link.call_pipeline(&attempt.conn, &pipeline).await;
        guard.answered = !reply.as_ref().is_err_and(|failure| failure.is_unanswered());
        let renewed: Vec<Option<ServerTime>> = match reply {
            Ok(reply) => {
                let mut reply = Reply::new(reply)?;
                let mut time = Reply::new(reply.next()?)?;
                let now = ServerTime::from_micros(time.unsigned()? * 1_000_000 + time.unsigned()?);
                reply.rest().map(|set| (set == Value::Okay).then_some(now)).collect()
            }
            Err(failure) if failure.is_unanswered() => return Err(failure),
            // A full server refuses the command, for example.
            Err(_) => Vec::new(),
        };
        let is_slow = self.clock.now().since(sent) > self.settings.timeout / SLOW_DIVISOR;
        if is_slow || 2 * renewed.iter().flatten().count() < batch.len() {
            self.renews_natively.store(false, Ordering::Relaxed);
        }
        Ok(renewed)
    }
}
