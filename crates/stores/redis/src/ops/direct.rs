//! Grants and releases that a caller sends from its own thread.

use std::time::Duration;

use leasehold_core::{
    Claim, ClaimId, Direct, Grant, LockName, Marker, MarkerOutcome, Op, Release, Result, ServerTime,
    UnlessMarked,
};
use redis::{Cmd, Value};

use super::Context;
use super::release::{parse_release, release_call};
use super::replicas::too_few_replicas;
use crate::conn::blocking::Socket;
use crate::conn::lender::Loan;
use crate::error;
use crate::schema::batch::BatchReply;
use crate::schema::claim::is_fast_path;
use crate::schema::script::{RELEASE, Script, with_requested_keys};

impl Context {
    /// Starts to open the socket if callers have asked for it often enough. They have no runtime to do so.
    pub(crate) fn open_direct_if_wanted(&self) {
        if !self.blocking.should_open() {
            return;
        }
        let loan = Loan::new(&self.blocking, &self.clock);
        let clock = self.clock.clone();
        // The socket reaches the same process as this connection, so it needs no check of its own for `restart_delay`.
        if let Some(conn) = self.router.granting_connection() {
            tokio::spawn(async move { loan.end(Socket::open(&conn, &clock).await) });
        }
    }

    /// Lets `request` use the blocking socket. Returns `None` if the socket is unavailable or the request had no effect.
    fn with_socket<T>(
        &self,
        request: impl FnOnce(&mut Socket) -> error::Result<Option<T>>,
    ) -> Option<error::Result<T>> {
        let mut socket = self.blocking.take(self.clock.now())?;
        let loan = Loan::new(&self.blocking, &self.clock);
        let result = request(&mut socket);
        loan.end(result.is_ok().then_some(socket));
        match result {
            // The engine repeats the request, and handles the error if it recurs.
            Err(failure) if !failure.is_unknown() => None,
            result => result.transpose(),
        }
    }

    fn claim_on(
        &self,
        socket: &mut Socket,
        claim: &Claim,
        timeout: Duration,
    ) -> error::Result<Option<(Grant, ServerTime)>> {
        let Some(call) = self.encoder(socket.rule).claims(&[claim]) else { return Ok(None) };
        let reply = BatchReply::of_claims(socket.run(call.script, &call.command, timeout)?);
        let grant = reply.map_err(error::Failure::unknown)?.grant_of(1, claim);
        if grant.is_some() {
            self.confirm_on(socket)?;
        }
        Ok(grant)
    }

    /// Fails unless `min_replicas` replicas confirm the socket's last write. The engine then repeats the request, and undoes
    /// a claim if they fail again.
    pub(crate) fn confirm_on(&self, socket: &mut Socket) -> error::Result<()> {
        let required = self.settings.min_replicas;
        if required > 0 && !socket.wait_for_replicas(required).map_err(error::Failure::unknown)? {
            return Err(too_few_replicas(required).unknown());
        }
        Ok(())
    }

    fn release_on(
        &self,
        socket: &mut Socket,
        name: &LockName,
        id: ClaimId,
        timeout: Duration,
    ) -> error::Result<Option<Release>> {
        let rule = socket.rule;
        let mut run = |script: &Script, call: &Cmd| socket.run(script, call, timeout);
        let released = if self.is_redisson() {
            let Some(call) = self.encoder(rule).releases(&[(name, id)]) else { return Ok(None) };
            let reply = BatchReply::of_releases(run(call.script, &call.command)?);
            reply.map(|reply| reply.served(1).then_some(Release::Released))
        } else {
            let Ok(keys) = self.keys(name) else { return Ok(None) };
            let call = release_call(&keys, id, rule);
            let reply = run(&RELEASE, &call)?;
            let has_effect = reply != Value::Nil && with_requested_keys(&call, &reply).is_none();
            has_effect.then(|| parse_release(reply)).transpose()
        };
        released.map_err(error::Failure::unknown)
    }
}

impl Direct for Context {
    fn claim(&self, claim: &Claim, timeout: Duration) -> Option<Result<(Grant, ServerTime)>> {
        if !is_fast_path(claim) || self.contended.contains(&claim.name) {
            return None;
        }
        let grant =
            self.with_socket(|socket| self.claim_on(socket, claim, timeout.min(self.settings.timeout)))?;
        Some(grant.map_err(self.error_for(Op::Claim, Some(&claim.name))))
    }

    fn release(&self, name: &LockName, id: ClaimId, timeout: Duration) -> Option<Result<Release>> {
        let released =
            self.with_socket(|socket| self.release_on(socket, name, id, timeout.min(self.settings.timeout)))?;
        Some(released.map_err(self.error_for(Op::Release, Some(name))))
    }

    fn claim_with_marker(
        &self,
        claim: &Claim,
        marker: &Marker,
        timeout: Duration,
    ) -> Option<Result<UnlessMarked>> {
        if !self.allows_combined() || !is_fast_path(claim) {
            return None;
        }
        let timeout = timeout.min(self.settings.timeout);
        let found = self.with_socket(|socket| self.claim_with_marker_on(socket, claim, marker, timeout))?;
        Some(found.map_err(self.error_for(Op::Claim, Some(&claim.name))))
    }

    fn release_with_marker(
        &self,
        marker: &Marker,
        id: ClaimId,
        timeout: Duration,
    ) -> Option<Result<(MarkerOutcome, bool)>> {
        if !self.allows_combined() {
            return None;
        }
        let timeout = timeout.min(self.settings.timeout);
        let marked = self.with_socket(|socket| self.release_with_marker_on(socket, marker, id, timeout))?;
        Some(marked.map_err(self.error_for(Op::Ledger, Some(&marker.name))))
    }
}
