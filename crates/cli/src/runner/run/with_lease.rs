//! The part of a run from the grant of the lease to the exit code.

use std::os::fd::OwnedFd;
use std::time::Duration;

use leasehold::{Error, Lease, Leasehold, Reach, Token};

use super::errors::lost_failure;
use super::{Done, NOT_RUN, Run};
use crate::context::leases::Leases;
use crate::context::{connect, store_activity};
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::format::{self, rough};
use crate::output::log::Log;
use crate::process::supervisor::Why;
use crate::sys::signals::Signals;

impl Run<'_> {
    /// Runs the command under the lease, then releases the lease.
    pub(super) async fn under(
        &self,
        client: &Leasehold,
        lease: Leases,
        signals: &mut Signals,
    ) -> Result<u8, Failure> {
        let (plan, talk) = (self.plan, self.talk);
        let store = format::store(client.store());
        if let Some(signal) = signals.asked_to_end() {
            drop(lease.unused());
            return Ok(exit::signalled(signal));
        }
        let alone = if client.capabilities().reach < Reach::Fleet && plan.store.is_default() {
            " · locks on this machine only"
        } else {
            ""
        };
        let checks = async {
            self.warn_of_capped_ttl(client, &lease).await;
            self.beside.may_start(client, &lease).await
        };
        let checked = tokio::select! {
            biased;
            signal = signals.next_ending() => Err(signal),
            may_start = checks => Ok(may_start),
        };
        let may_start = match checked {
            Ok(may_start) => may_start,
            Err(signal) => {
                self.cleanup(self.beside.unmark(client)).await;
                drop(lease.unused());
                return Ok(exit::signalled(signal));
            }
        };
        match may_start {
            Ok(true) => {}
            Ok(false) => {
                self.give_back(lease).await;
                return Ok(exit::OK);
            }
            Err(error) => {
                self.note_failure(&error);
                self.give_back(lease).await;
                return Err(connect::failure(&error, NOT_RUN, true));
            }
        }
        Log::ours().is_about_lease(plan.title(), Some(lease.token()), Some(lease.first().owner_id()));
        talk.tell(format_args!("{} held (token {}) in {store}{alone}", plan.title(), lease.token()));
        let started = self.clock.now();
        let other = self.life.borrow().as_ref().map(OwnedFd::try_clone).transpose();
        let life = match other {
            Ok(None) => client.liveness_fd().await.map_err(|error| error.to_string()),
            Ok(other) => Ok(other),
            Err(error) => Err(error.to_string()),
        };
        let life = life.unwrap_or_else(|error| {
            talk.explain(format_args!(
                "no liveness descriptor; if this process is killed, only the TTL keeps the lease: {error}"
            ));
            None
        });
        let token = lease.token();
        let tokens: Vec<_> = lease.each().map(Lease::token).collect();
        let (stands, ended, lease) =
            match self.command(Some(lease), Some((client, life)), &store, signals).await? {
                Done::Ended { stands, ended, lease } => (stands, ended, lease),
                Done::Signalled(signal) => return Ok(exit::signalled(signal)),
            };
        let ran = self.clock.now().since(started);
        let code = ended.code();
        talk.explain(format_args!("the command exited with {code} after {}", rough(ran)));
        if let Some((why, at)) = ended.stopped.filter(|(why, _)| why.lost()) {
            let took = self.clock.now().since(at);
            let left = lease.as_ref().map(Leases::remaining).unwrap_or_default();
            let unreachable = self.listener.heard().unreachable;
            drop(lease);
            self.report_stopped(client).await;
            let reason = match why {
                Why::Gone(reason) => {
                    self.broken_by(client, &tokens).await.unwrap_or_else(|| reason.to_string())
                }
                _ if unreachable => "store unreachable".to_owned(),
                _ => "the store did not renew it in time".to_owned(),
            };
            return Err(self.stopped(&reason, token, ran, (took, left), ended.was_killed()));
        }
        // The marker is retried for up to one TTL, outside the shared timeout. It warns by itself when interrupted.
        let interrupted = async {
            signals.next_ending().await;
            // The signal may be the one that ended the command, so the write under way gets to finish.
            tokio::time::sleep(store_activity::slow_request().max(Duration::from_secs(1))).await;
        };
        tokio::select! {
            biased;
            () = self.beside.settle(client, code, stands.is_ok()) => {}
            () = interrupted => {}
        }
        let released = match lease {
            Some(lease) => self.cleanup(self.beside.release(lease, code)).await,
            None => Some(Ok(())),
        };
        let lost = match (&stands, &released) {
            (Err(lost), _) | (_, Some(Err(Error::Lost(lost)))) => Some(lost.reason),
            (Ok(_), None) => {
                talk.warn(format_args!(
                    "{}: the command ended, but the lease could not be released: the store did not respond",
                    plan.name
                ));
                None
            }
            (Ok(_), Some(Err(error))) => {
                talk.warn(format_args!(
                    "{}: the command ended, but the lease could not be released: {error}",
                    plan.name
                ));
                None
            }
            (Ok(_), Some(Ok(()))) => {
                talk.tell(format_args!("{} released after {}", plan.title(), rough(ran)));
                None
            }
        };
        let Some(reason) = lost else { return Ok(code) };
        self.report_stopped(client).await;
        let reason = self.broken_by(client, &tokens).await.unwrap_or_else(|| reason.to_string());
        if code == exit::OK {
            return Err(lost_failure(&plan.name, Some(token), ran, &reason)
                .row("command", "exited with 0, but the lease was lost before it finished"));
        }
        // The command's own failure code takes precedence.
        talk.warn(format_args!("{}: the lease was lost before the command ended: {reason}", plan.name));
        Ok(code)
    }

    /// Builds the error for a command stopped by lease loss. `took` is the time since SIGTERM, and `left` is
    /// what remained of the lease.
    fn stopped(
        &self,
        reason: &str,
        token: Token,
        ran: Duration,
        (took, left): (Duration, Duration),
        killed: bool,
    ) -> Failure {
        // "ended" refers to the command itself. Its leftover processes may have been killed later.
        let by = if killed { "was killed" } else { "ended" };
        let mut text = format!("{by} {} after SIGTERM", rough(took));
        if !left.is_zero() {
            text.push_str(&format!(", {} before the lease would have expired", rough(left)));
        }
        lost_failure(&self.plan.name, Some(token), ran, reason).row("command", text)
    }
}
