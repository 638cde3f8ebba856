//! The watchdog's table of a client's leases. [`task`] contains the task that renews them.

mod data_loss;
mod task;
mod timer;
mod transfer;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use leasehold_core::{BootTime, Claim, Clock, Cohort, Error, Grant, LockMode, Result, Tenure, Token, fault};
use tokio::sync::{Notify, oneshot};

use crate::engine::Engine;
use crate::engine::options::{self, Limits, Terms};
use crate::engine::panics;
use crate::engine::state::{Extended, Hold};
use crate::engine::wait_queue::{Baton, Party};

pub(crate) use data_loss::doubts;
pub(crate) use task::{lose, watch};
pub(crate) use transfer::{adopt, give};

/// Renewals due within this window are batched into one wake-up and one round trip.
const TOGETHER: Duration = Duration::from_millis(10);
/// The number of leases to scan before yielding to other tasks.
const AT_A_TIME: usize = 1024;

/// The renewal state of a lease: its claim, its grant and its current tenure.
#[derive(Debug, Clone)]
pub(crate) struct Tenancy {
    pub(crate) claim: Arc<Claim>,
    pub(crate) limits: Limits,
    /// The first token of the reserved range.
    pub(crate) first: Token,
    /// The number of tokens in the range.
    pub(crate) run: u32,
    pub(crate) tenure: Tenure,
    /// When the granted claim was sent.
    pub(crate) since: BootTime,
    /// The TTL of the last grant or renewal.
    pub(crate) granted: Duration,
    /// When the last successful request was sent.
    pub(crate) sent: BootTime,
    pub(crate) until: BootTime,
    /// The number of successful renewals.
    pub(crate) renewals: u32,
    /// The number of consecutive failed renewals.
    pub(crate) failures: u32,
    /// The local wait queue behind this lease.
    pub(crate) party: Option<Arc<Party>>,
    /// Whether the lease is being handed over, so that another owner may take it at any time.
    pub(crate) given: bool,
}

impl Tenancy {
    /// Creates the state for a claim that was sent at `sent`, with no local wait queue.
    pub(crate) fn begun(claim: Arc<Claim>, limits: Limits, grant: Grant, sent: BootTime) -> Self {
        let Grant { token, tokens, ttl } = grant;
        Self {
            first: token,
            run: tokens,
            tenure: Tenure { count: 1, token, note: claim.note.clone() },
            claim,
            limits,
            since: sent,
            granted: ttl,
            sent,
            until: options::valid_until(sent, ttl),
            renewals: 0,
            failures: 0,
            party: None,
            given: false,
        }
    }

    /// Creates the `Hold` for the current tenure.
    pub(crate) fn hold(&self, engine: &Engine) -> Arc<Hold> {
        let Self { claim, tenure, until, party, .. } = self;
        let party = party.as_ref().map_or_else(Weak::new, Arc::downgrade);
        Arc::new(Hold::first(claim, tenure.token, (engine.clock.now(), *until), &engine.clock, party))
    }

    /// Returns the local queue if handoffs are possible, which takes more than one token.
    fn runners(&self) -> Option<&Arc<Party>> {
        self.party.as_ref().filter(|_| self.run > 1)
    }

    /// Creates the handoff state that the tasks of the local queue share.
    fn baton(&self, hold: &Arc<Hold>, terms: &Arc<Terms>) -> Baton {
        let Self { first, run, tenure, since, granted, failures, .. } = self;
        Baton {
            hold: hold.clone(),
            tenure: tenure.clone(),
            terms: terms.clone(),
            cohort: Cohort { first: *first, run: *run, since: *since, tenures: tenure.count },
            granted: *granted,
            failing: *failures > 0,
            handed: None,
        }
    }
}

/// A lease in the watchdog's table.
#[derive(Debug)]
struct Entry {
    hold: Arc<Hold>,
    tenancy: Tenancy,
    /// When the next renewal is due.
    renew_at: BootTime,
    /// When to check the lease next.
    look_at: Option<BootTime>,
    /// Whether the lease is lost but its holder has not released it yet.
    over: bool,
    in_flight: bool,
    /// Whether data loss was suspected after the last renewal was sent, so that its response may be stale.
    doubted: bool,
    /// The callers waiting for the result of the next renewal.
    ensuring: Vec<oneshot::Sender<Result<()>>>,
}

/// Replies to a caller that requested a renewal and may have stopped waiting.
fn answer(reply: oneshot::Sender<Result<()>>, result: Result<()>) {
    panics::contain(|| drop(reply.send(result)));
}

/// The table of a client's leases.
#[derive(Debug)]
pub(crate) struct Watchdog {
    clock: Clock,
    inner: RefCell<Inner>,
    /// When the watchdog's timer fires next.
    alarm: Cell<Option<BootTime>>,
    moved: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    /// Entries are boxed because B-tree nodes are about half empty.
    entries: BTreeMap<u64, Box<Entry>>,
    looks: Looks,
}

/// The schedule of lease checks, ordered by time.
#[derive(Debug, Default)]
struct Looks(BTreeSet<(BootTime, u64)>);

impl Looks {
    fn plan(&mut self, id: u64, entry: &mut Entry, at: Option<BootTime>) {
        if let Some(old) = entry.look_at {
            self.0.remove(&(old, id));
        }
        entry.look_at = at;
        if let Some(at) = at {
            self.0.insert((at, id));
        }
    }
}

impl Entry {
    /// Updates the entry to the current holder. Local handoffs happen without notifying the watchdog.
    fn catch_up(&mut self) {
        let Self { hold, tenancy, .. } = self;
        let other = |baton: &mut Baton| {
            (baton.hold.id != hold.id)
                .then(|| (baton.hold.clone(), baton.tenure.clone(), baton.terms.limits()))
        };
        if let Some(now) = tenancy.runners().and_then(|party| party.with_baton(hold.watch, other)?) {
            (*hold, tenancy.tenure, tenancy.limits) = now;
        }
    }

    /// Stops local handoffs, so that the entry's holder is final. Returns the local queue.
    fn settle(&mut self) -> Option<Arc<Party>> {
        let party = self.tenancy.party.take()?;
        if let Some(baton) = party.lay_down(self.hold.watch) {
            let limits = baton.terms.limits();
            (self.hold, self.tenancy.tenure, self.tenancy.limits) = (baton.hold, baton.tenure, limits);
        }
        Some(party)
    }

    /// Extends the current holder's lease.
    fn extend(&mut self, until: BootTime, granted: Duration) -> Extended {
        let Self { hold, tenancy, .. } = self;
        let extended = tenancy.runners().and_then(|party| {
            party.with_baton(hold.watch, |baton| {
                (baton.granted, baton.failing) = (granted, false);
                baton.hold.extend(until)
            })
        });
        extended.unwrap_or_else(|| hold.extend(until))
    }
}

impl Inner {
    /// Returns a lease's entry, updated to the current holder.
    fn entry(&mut self, watch: u64) -> Option<&mut Entry> {
        Some(self.entry_and_looks(watch)?.0)
    }

    /// Like `entry`, but also returns the schedule.
    fn entry_and_looks(&mut self, watch: u64) -> Option<(&mut Entry, &mut Looks)> {
        let entry = self.entries.get_mut(&watch)?;
        entry.catch_up();
        Some((entry, &mut self.looks))
    }

    /// Returns the entry only if `hold` is still its current tenure, that is, has not been handed off.
    fn entry_of(&mut self, hold: &Hold) -> Option<&mut Entry> {
        self.entry(hold.watch).filter(|entry| entry.hold.id == hold.id)
    }

    fn schedule(&mut self, id: u64, at: Option<BootTime>) {
        if let Some(entry) = self.entries.get_mut(&id) {
            self.looks.plan(id, entry, at);
        }
    }
}

impl Watchdog {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, inner: RefCell::default(), alarm: Cell::default(), moved: Notify::new() }
    }

    /// Registers a lease, and enables local handoffs if it has spare tokens.
    pub(crate) fn add_for(&self, hold: Arc<Hold>, tenancy: Tenancy, terms: &Arc<Terms>) {
        if let Some(party) = tenancy.runners() {
            party.take_up(tenancy.baton(&hold, terms));
        }
        self.add(hold, tenancy);
    }

    /// Registers a lease for renewal.
    pub(crate) fn add(&self, hold: Arc<Hold>, tenancy: Tenancy) {
        let id = hold.watch;
        let renew_at = tenancy.sent.after(options::renew_after(tenancy.granted)).max(self.clock.now());
        let look_at = task::too_long(&hold, &tenancy).map_or(renew_at, |end| renew_at.min(end));
        let mut entry = Box::new(Entry {
            hold,
            tenancy,
            renew_at,
            look_at: None,
            over: false,
            in_flight: false,
            doubted: false,
            ensuring: Vec::new(),
        });
        let mut inner = self.inner.borrow_mut();
        inner.looks.plan(id, &mut entry, Some(look_at));
        inner.entries.insert(id, entry);
        drop(inner);
        self.hurry();
    }

    /// Wakes the watchdog if its timer would fire too late. A timer that fires too early is left alone: it is
    /// harmless, and resetting it costs a system call.
    fn hurry(&self) {
        if self.next_look().is_some_and(|next| self.alarm.get().is_none_or(|alarm| next < alarm)) {
            self.moved.notify_one();
        }
    }

    /// Schedules an immediate check of these leases, because their state has changed.
    pub(crate) fn look_at(&self, ids: &[u64]) {
        let now = self.clock.now();
        let mut inner = self.inner.borrow_mut();
        for id in ids {
            if inner.entries.get(id).is_some_and(|entry| !entry.over) {
                inner.schedule(*id, Some(now));
            }
        }
        self.moved.notify_one();
    }

    /// Returns the current claim of a lease.
    pub(crate) fn claim(&self, hold: &Hold) -> Option<Arc<Claim>> {
        self.inner.borrow_mut().entry_of(hold).map(|entry| entry.tenancy.claim.clone())
    }

    /// Returns the lease's claim with the next sequence number. Among requests that change the share, the
    /// highest number wins, whichever arrives first.
    pub(crate) fn restate(&self, hold: &Hold) -> Option<Claim> {
        let mut inner = self.inner.borrow_mut();
        let tenancy = &mut inner.entry_of(hold)?.tenancy;
        let mut claim = Claim::clone(&tenancy.claim);
        if !fault!("shrinks_late") {
            claim.reshape += 1;
        }
        tenancy.claim = Arc::new(claim.clone());
        Some(claim)
    }

    /// Records a lease's new share and, for an upgrade, its new token. Detaches and returns the local queue,
    /// whose waiters want the old share.
    pub(crate) fn reshape(&self, hold: &Hold, share: LockMode, token: Option<Token>) -> Option<Arc<Party>> {
        let mut inner = self.inner.borrow_mut();
        let entry = inner.entry_of(hold)?;
        let party = entry.settle();
        let tenancy = &mut entry.tenancy;
        tenancy.claim = Arc::new(Claim { share, ..Claim::clone(&tenancy.claim) });
        if let Some(token) = token {
            (tenancy.tenure.token, tenancy.first, tenancy.run) = (token, token, 1);
        }
        entry.hold.shape.set(share, token);
        party
    }

    /// Returns the claim and tenure that another process needs to continue the lease.
    pub(crate) fn credentials(&self, hold: &Hold) -> Option<(Claim, Tenure)> {
        let mut inner = self.inner.borrow_mut();
        let tenancy = &inner.entry_of(hold)?.tenancy;
        Some((Claim::clone(&tenancy.claim), tenancy.tenure.clone()))
    }

    /// Returns the live leases for which `wanted` is true, with their shares. Yields during a long scan so
    /// that renewals continue.
    pub(crate) async fn holds(&self, wanted: impl Fn(&Hold) -> bool) -> Vec<(Arc<Hold>, LockMode)> {
        let (mut found, mut from) = (Vec::new(), 0);
        while let Some(next) = self.some_holds(from, &wanted, &mut found) {
            from = next;
            tokio::task::yield_now().await;
        }
        found.retain(|(hold, _)| hold.reason().is_none());
        found
    }

    /// Returns every lease that has not been reported lost.
    pub(crate) fn unfinished(&self) -> Vec<Arc<Hold>> {
        let mut inner = self.inner.borrow_mut();
        let entries = inner.entries.values_mut().filter(|entry| !entry.over);
        let holds = entries.map(|entry| {
            entry.catch_up();
            entry.hold.clone()
        });
        holds.collect()
    }

    /// Scans one chunk of leases, starting at id `from`. Returns the id to continue from.
    fn some_holds(
        &self,
        from: u64,
        wanted: impl Fn(&Hold) -> bool,
        found: &mut Vec<(Arc<Hold>, LockMode)>,
    ) -> Option<u64> {
        let mut inner = self.inner.borrow_mut();
        let mut entries = inner.entries.range_mut(from..);
        for (_, entry) in entries.by_ref().take(AT_A_TIME).filter(|(_, entry)| wanted(&entry.hold)) {
            entry.catch_up();
            found.push((entry.hold.clone(), entry.tenancy.claim.share));
        }
        entries.next().map(|(next, _)| *next)
    }

    /// Unregisters a lease. The result of any renewal in flight is ignored.
    pub(crate) fn remove(&self, hold: &Hold) -> Option<Tenancy> {
        let mut inner = self.inner.borrow_mut();
        let party = inner.entry_of(hold)?.settle();
        inner.schedule(hold.watch, None);
        let entry = inner.entries.remove(&hold.watch)?;
        let until = entry.hold.until();
        Some(Tenancy { until, party, ..entry.tenancy })
    }

    /// Renews a lease now, and sends the result to `reply`.
    pub(crate) fn ensure(&self, hold: &Hold, reply: oneshot::Sender<Result<()>>) {
        let now = self.clock.now();
        let mut inner = self.inner.borrow_mut();
        let Some(entry) = inner.entry_of(hold).filter(|entry| !entry.over) else {
            answer(reply, hold.check().map(drop).map_err(Error::from));
            return;
        };
        entry.ensuring.push(reply);
        entry.renew_at = now;
        inner.schedule(hold.watch, Some(now));
        self.moved.notify_one();
    }

    fn next_look(&self) -> Option<BootTime> {
        self.inner.borrow().looks.0.first().map(|(at, _)| *at)
    }

    /// Removes and returns the checks that are due now, or soon enough to join the same batch.
    fn due(&self, now: BootTime) -> Vec<u64> {
        let (soon, mut due) = (now.after(TOGETHER), Vec::new());
        let Looks(looks) = &mut self.inner.borrow_mut().looks;
        while let Some((_, id)) = looks.first().filter(|(at, _)| *at <= soon) {
            due.push(*id);
            looks.pop_first();
        }
        due
    }
}
