//! A write transaction: updates queues and collects the notifications to send.

use std::sync::Arc;

use leasehold_core::{Claim, ClaimId, Counter, LockName, Moment, Notification, Queue, QueueEntry, WaiterTag};
use rusqlite::Connection;

use crate::conn::liveness::Lives;
use crate::conn::socket::Letter;
use crate::error::{Fail, Result};
use crate::schema::rows::{self, is_absent};
use crate::schema::time::HostTime;

/// The state of one write transaction.
pub(crate) struct Round<'a> {
    pub(crate) connection: &'a Connection,
    pub(crate) time: &'a HostTime,
    pub(crate) at: Moment,
    pub(crate) lives: &'a Lives,
    pub(crate) counter: Counter,
    pub(crate) letters: Vec<Letter>,
}

impl Round<'_> {
    /// Returns this client's liveness id, which must already exist.
    pub(crate) fn life(&self) -> Result<Arc<str>> {
        let none = || Fail::new(leasehold_core::StoreErrorKind::Unexpected, "this client has no liveness id");
        self.lives.id().ok_or_else(none)
    }

    /// Sweeps a lock's queue, applies `rule` and saves the result. Waiters are notified after the commit.
    pub(crate) fn step<T>(
        &mut self,
        name: &LockName,
        id: Option<ClaimId>,
        rule: impl FnOnce(&mut Queue, Moment, &mut Counter) -> T,
    ) -> Result<T> {
        let before = self.load(name, id)?;
        let mut line = before.clone();
        self.lives.sweep(&mut line, self.at.boot);
        let answer = rule(&mut line, self.at, &mut self.counter);
        self.save(name, &before, &line)?;
        Ok(answer)
    }

    /// Like `step`, for the queues of several locks.
    pub(crate) fn step_all<T>(
        &mut self,
        claims: &[Claim],
        rule: impl FnOnce(&mut [(Queue, &Claim)], Moment, &mut Counter) -> T,
    ) -> Result<T> {
        let mut befores = Vec::with_capacity(claims.len());
        let mut pairs = Vec::with_capacity(claims.len());
        for claim in claims {
            let before = self.load(&claim.name, Some(claim.id))?;
            let mut line = before.clone();
            self.lives.sweep(&mut line, self.at.boot);
            befores.push(before);
            pairs.push((line, claim));
        }
        let answer = rule(&mut pairs, self.at, &mut self.counter);
        for (before, (line, claim)) in befores.iter().zip(&pairs) {
            self.save(&claim.name, before, line)?;
        }
        Ok(answer)
    }

    fn load(&self, name: &LockName, id: Option<ClaimId>) -> Result<Queue> {
        let mut line = rows::load(self.connection, name, id)?;
        if is_absent(&line) {
            line.version = self.at.boot.as_nanos();
        }
        Ok(line)
    }

    fn save(&mut self, name: &LockName, before: &Queue, line: &Queue) -> Result<()> {
        rows::save(self.connection, name, before, line, self.time)?;
        self.address(name, before, line);
        Ok(())
    }

    fn address(&mut self, name: &LockName, before: &Queue, after: &Queue) {
        let letter = |(member, word): (&QueueEntry, Notification)| {
            let (to, called) = (member.life.clone()?, WaiterTag::of(member.id));
            Some(Letter { to, called, word, name: name.clone() })
        };
        self.letters.extend(after.concerns(before).filter_map(letter));
    }
}
