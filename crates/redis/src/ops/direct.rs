//! Grants and releases on a blocking caller's own thread.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{Claim, ClaimId, Direct, Grant, LockName, Op, Release, Result, ServerTime, State};
use redis::{Cmd, Value};

use super::Context;
use super::release::{parse_release, release_call};
use crate::conn::blocking::Socket;
use crate::error;
use crate::schema::claim::{ClaimReply, append_fast_path, is_fast_path};
use crate::schema::keys::{KeyRule, TOKEN_COUNTER};
use crate::schema::script::{CLAIM_FREE, RELEASE, Script, with_requested_keys};

impl Context {
    /// Starts to open the blocking socket, once callers have asked for it often enough. They have no runtime to do so.
    pub(super) fn open_direct_if_wanted(self: &Arc<Self>) {
        if !self.lender.should_open() {
            return;
        }
        let context = self.clone();
        tokio::spawn(async move {
            let socket = match context.router.ready_connection() {
                Some(conn) if Socket::suits(&conn) => Socket::open(&conn, &context.clock).await,
                _ => None,
            };
            context.lender.put_back(socket, context.clock.now());
        });
    }

    /// Runs a script on the blocking socket. Returns `None` if the socket is unavailable or the script had no effect.
    fn run_direct(
        &self,
        script: &Script,
        call: impl FnOnce(KeyRule) -> Cmd,
        timeout: Duration,
    ) -> Option<error::Result<Value>> {
        let now = self.clock.now();
        let mut socket = self.lender.take(now)?;
        let call = call(socket.rule);
        let reply = socket.run(script, &call, timeout.min(self.settings.timeout));
        self.lender.put_back(reply.is_ok().then_some(socket), now);
        match reply {
            Ok(value) if value == Value::Nil || with_requested_keys(&call, &value).is_some() => None,
            // The engine repeats the request, and handles the error if it recurs.
            Err(failure) if !failure.is_unknown() => None,
            reply => Some(reply),
        }
    }
}

impl Direct for Context {
    fn claim(&self, claim: &Claim, timeout: Duration) -> Option<Result<(Grant, ServerTime)>> {
        if !is_fast_path(claim) || self.contended.contains(&claim.name) {
            return None;
        }
        let keys = self.keys(&claim.name).ok()?;
        let call = |_| {
            let mut call = CLAIM_FREE.call(4, 3 * keys.base.len() + 280);
            keys.append_to(&mut call);
            keys.append_tombstone(claim.id, &mut call);
            append_fast_path(claim, true, call.arg(TOKEN_COUNTER));
            call
        };
        let reply = self.run_direct(&CLAIM_FREE, call, timeout)?;
        let grant = reply.and_then(|value| match ClaimReply::parse(claim, &keys, value)? {
            Ok(ClaimReply { state: State::Granted(grant), at, .. }) => Ok((grant, at)),
            _ => Err(error::Failure::malformed("expected a grant")),
        });
        Some(grant.map_err(self.error_for(Op::Claim, Some(&claim.name))))
    }

    fn release(&self, name: &LockName, id: ClaimId, timeout: Duration) -> Option<Result<Release>> {
        let keys = self.keys(name).ok()?;
        let reply = self.run_direct(&RELEASE, |rule| release_call(&keys, id, rule), timeout)?;
        Some(reply.and_then(parse_release).map_err(self.error_for(Op::Release, Some(name))))
    }
}
