//! Grants and releases that a caller sends from its own thread.

use std::time::Duration;

use leasehold_core::{Claim, ClaimId, Direct, Grant, LockName, Op, Release, Result, ServerTime, State};
use redis::{Cmd, Value};

use super::Context;
use super::release::{parse_release, release_call};
use crate::conn::blocking::Socket;
use crate::conn::lender::Loan;
use crate::error;
use crate::schema::claim::{ClaimReply, append_fast_path, is_fast_path};
use crate::schema::keys::{KeyRule, Keys, TOKEN_COUNTER};
use crate::schema::script::{CLAIM_FREE, RELEASE, Script, with_requested_keys};

impl Context {
    /// Starts to open the socket if callers have asked for it often enough. They have no runtime to do so.
    pub(super) fn open_direct_if_wanted(&self) {
        if !self.blocking.should_open() {
            return;
        }
        let (loan, clock) = (Loan::new(&self.blocking, &self.clock), self.clock.clone());
        if let Some(conn) = self.router.ready_connection() {
            tokio::spawn(async move { loan.end(Socket::open(&conn, &clock).await) });
        }
    }

    /// Runs a script on the blocking socket. Returns `None` if the socket is unavailable or the script had no effect.
    fn run_direct(
        &self,
        script: &Script,
        call: impl FnOnce(KeyRule) -> Cmd,
        timeout: Duration,
    ) -> Option<error::Result<Value>> {
        let mut socket = self.blocking.take(self.clock.now())?;
        let (loan, call) = (Loan::new(&self.blocking, &self.clock), call(socket.rule));
        let reply = socket.run(script, &call, timeout.min(self.settings.timeout));
        loan.end(reply.is_ok().then_some(socket));
        effect(&call, reply)
    }

    /// Returns the keys of a claim, if it is worth trying directly.
    fn direct_keys(&self, claim: &Claim) -> Option<Keys> {
        (is_fast_path(claim) && !self.contended.contains(&claim.name)).then(|| self.keys(&claim.name).ok())?
    }
}

/// Returns the reply to a call, or `None` if the call had no effect.
fn effect(call: &Cmd, reply: error::Result<Value>) -> Option<error::Result<Value>> {
    match reply {
        Ok(value) if value == Value::Nil || with_requested_keys(call, &value).is_some() => None,
        // The engine repeats the request, and handles the error if it recurs.
        Err(failure) if !failure.is_unknown() => None,
        reply => Some(reply),
    }
}

fn claim_call(claim: &Claim, keys: &Keys) -> Cmd {
    let mut call = CLAIM_FREE.call(4, 3 * keys.base.len() + 280);
    keys.append_to(&mut call);
    keys.append_tombstone(claim.id, &mut call);
    append_fast_path(claim, true, call.arg(TOKEN_COUNTER));
    call
}

fn parse_grant(claim: &Claim, keys: &Keys, value: Value) -> error::Result<(Grant, ServerTime)> {
    match ClaimReply::parse(claim, keys, value)? {
        Ok(ClaimReply { state: State::Granted(grant), at, .. }) => Ok((grant, at)),
        _ => Err(error::Failure::malformed("expected a grant")),
    }
}

impl Direct for Context {
    fn claim(&self, claim: &Claim, timeout: Duration) -> Option<Result<(Grant, ServerTime)>> {
        let keys = self.direct_keys(claim)?;
        let reply = self.run_direct(&CLAIM_FREE, |_| claim_call(claim, &keys), timeout)?;
        let grant = reply.and_then(|value| parse_grant(claim, &keys, value));
        Some(grant.map_err(self.error_for(Op::Claim, Some(&claim.name))))
    }

    fn release(&self, name: &LockName, id: ClaimId, timeout: Duration) -> Option<Result<Release>> {
        let keys = self.keys(name).ok()?;
        let reply = self.run_direct(&RELEASE, |rule| release_call(&keys, id, rule), timeout)?;
        Some(reply.and_then(parse_release).map_err(self.error_for(Op::Release, Some(name))))
    }
}
