//! All leases of a client, and what is known of each; [`rounds`] has the one task that keeps them.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use leasehold_core::{BootTime, Claim, Clock, Cohort, Error, Grant, Result, Share, Tenure, Token, fault};
use tokio::sync::{Notify, oneshot};

use crate::engine::Engine;
use crate::handover::LeaseTicket;
use crate::hold::{Extended, Hold};
use crate::party::{Baton, Party};
use crate::terms::{self, Limits, Terms};

mod carried;
mod doubts;
mod rounds;

pub(crate) use carried::{adopt, give};
pub(crate) use doubts::doubts;
pub(crate) use rounds::{lose, watch};

/// Leases that are due within this are renewed together: one wake-up, one round trip.
const TOGETHER: Duration = Duration::from_millis(10);
/// So many are looked through before the thread does something else.
const AT_A_TIME: usize = 1024;

/// What keeps a lease going: the claim behind it, and how far its tenures have come.
#[derive(Debug, Clone)]
pub(crate) struct Tenancy {
    pub(crate) claim: Arc<Claim>,
    pub(crate) limits: Limits,
    /// The first token of the run.
    pub(crate) first: Token,
    /// How many tokens the run has.
    pub(crate) run: u32,
    pub(crate) tenure: Tenure,
    /// When the store granted it.
    pub(crate) since: BootTime,
    /// The ttl that the store gave last.
    pub(crate) granted: Duration,
    /// When the request was sent that was answered last.
    pub(crate) sent: BootTime,
    pub(crate) until: BootTime,
    /// How many renewals have succeeded.
    pub(crate) renewals: u32,
    /// How many renewals have failed since the last good one.
    pub(crate) failures: u32,
    /// Who stands in line behind it in this process.
    pub(crate) party: Option<Arc<Party>>,
    /// Whether another owner may take it over at any moment.
    pub(crate) given: bool,
}

impl Tenancy {
    /// That of a claim that was asked for then, with nobody behind it.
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
            until: terms::valid_until(sent, ttl),
            renewals: 0,
            failures: 0,
            party: None,
            given: false,
        }
    }

    /// The hold of its present tenure.
    pub(crate) fn hold(&self, engine: &Engine) -> Arc<Hold> {
        let Self { claim, tenure, until, party, .. } = self;
        let party = party.as_ref().map_or_else(Weak::new, Arc::downgrade);
        Arc::new(Hold::first(claim, tenure.token, (engine.clock.now(), *until), &engine.clock, party))
    }

    /// Its party, if that may hand it on: with one token there is one tenure.
    fn runners(&self) -> Option<&Arc<Party>> {
        self.party.as_ref().filter(|_| self.run > 1)
    }

    /// What the tasks of its party hand on among themselves.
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

/// A lease under watch.
#[derive(Debug)]
struct Entry {
    hold: Arc<Hold>,
    tenancy: Tenancy,
    /// When it is to be renewed.
    renew_at: BootTime,
    /// When to look at it next.
    look_at: Option<BootTime>,
    /// It was lost, and its holder has not given it back yet.
    over: bool,
    in_flight: bool,
    /// Something spoke against the store while a renewal was under way, whose answer may be from before that.
    doubted: bool,
    /// Who wants to hear of the next renewal.
    ensuring: Vec<oneshot::Sender<Result<()>>>,
}

/// All leases of a client.
#[derive(Debug)]
pub(crate) struct Watchdog {
    clock: Clock,
    inner: RefCell<Inner>,
    /// When its task wakes by itself.
    alarm: Cell<Option<BootTime>>,
    moved: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    /// In boxes, since half of what a tree has room for is not there.
    entries: BTreeMap<u64, Box<Entry>>,
    looks: Looks,
}

/// Which lease to look at next.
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
    /// The tasks of a party hand the lease on without a word: sees who has it now.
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

    /// Ends that it goes from task to task: what is seen afterwards stays so. Gives the party.
    fn settle(&mut self) -> Option<Arc<Party>> {
        let party = self.tenancy.party.take()?;
        if let Some(baton) = party.lay_down(self.hold.watch) {
            let limits = baton.terms.limits();
            (self.hold, self.tenancy.tenure, self.tenancy.limits) = (baton.hold, baton.tenure, limits);
        }
        Some(party)
    }

    /// Prolongs the lease of whoever has it now.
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
    /// A lease under watch, as it stands now.
    fn entry(&mut self, watch: u64) -> Option<&mut Entry> {
        Some(self.entry_and_looks(watch)?.0)
    }

    /// The same, and where to say when to look at it next.
    fn entry_and_looks(&mut self, watch: u64) -> Option<(&mut Entry, &mut Looks)> {
        let entry = self.entries.get_mut(&watch)?;
        entry.catch_up();
        Some((entry, &mut self.looks))
    }

    /// The same of this very tenure: what has gone on to somebody else is not its business any more.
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

    /// Begins to watch a lease that those of its party may hand on among themselves, if there are tokens for that.
    pub(crate) fn add_for(&self, hold: Arc<Hold>, tenancy: Tenancy, terms: &Arc<Terms>) {
        if let Some(party) = tenancy.runners() {
            party.take_up(tenancy.baton(&hold, terms));
        }
        self.add(hold, tenancy);
    }

    /// Begins to watch a lease.
    pub(crate) fn add(&self, hold: Arc<Hold>, tenancy: Tenancy) {
        let id = hold.watch;
        let renew_at = tenancy.sent.after(terms::renew_after(tenancy.granted)).max(self.clock.now());
        let look_at = rounds::too_long(&hold, &tenancy).map_or(renew_at, |end| renew_at.min(end));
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

    /// Has the alarm set anew if it would ring too late. One that rings for a lease that was given back does no harm, and
    /// setting it is a system call.
    fn hurry(&self) {
        if self.next_look().is_some_and(|next| self.alarm.get().is_none_or(|alarm| next < alarm)) {
            self.moved.notify_one();
        }
    }

    /// Looks at these leases now, since something about them has changed.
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

    /// The claim behind a lease, as it is to be stated now.
    pub(crate) fn claim(&self, hold: &Hold) -> Option<Arc<Claim>> {
        self.inner.borrow_mut().entry_of(hold).map(|entry| entry.tenancy.claim.clone())
    }

    /// The claim behind a lease, numbered as its latest statement: of several that change what it takes the one with the
    /// highest number counts, whichever arrives first.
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

    /// Goes on with a lease that takes this much from now on, under a new token if it takes more. Gives the party that
    /// stood behind it in this process: what it waits for is no longer what is held here.
    pub(crate) fn reshape(&self, hold: &Hold, share: Share, token: Option<Token>) -> Option<Arc<Party>> {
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

    /// What it takes to carry a lease elsewhere.
    pub(crate) fn ticket(&self, hold: &Hold) -> Option<LeaseTicket> {
        let mut inner = self.inner.borrow_mut();
        let tenancy = &inner.entry_of(hold)?.tenancy;
        Some(LeaseTicket::new(&tenancy.claim, &tenancy.tenure, false))
    }

    /// Every hold that stands and is wanted, and how much it holds. Renewals go on meanwhile, where there are many.
    pub(crate) async fn holds(&self, wanted: impl Fn(&Hold) -> bool) -> Vec<(Arc<Hold>, Share)> {
        let (mut found, mut from) = (Vec::new(), 0);
        while let Some(next) = self.some_holds(from, &wanted, &mut found) {
            from = next;
            tokio::task::yield_now().await;
        }
        found.retain(|(hold, _)| hold.reason().is_none());
        found
    }

    /// Looks through some, from this number on. Says where to go on.
    fn some_holds(
        &self,
        from: u64,
        wanted: impl Fn(&Hold) -> bool,
        found: &mut Vec<(Arc<Hold>, Share)>,
    ) -> Option<u64> {
        let mut inner = self.inner.borrow_mut();
        let mut entries = inner.entries.range_mut(from..);
        for (_, entry) in entries.by_ref().take(AT_A_TIME).filter(|(_, entry)| wanted(&entry.hold)) {
            entry.catch_up();
            found.push((entry.hold.clone(), entry.tenancy.claim.share));
        }
        entries.next().map(|(next, _)| *next)
    }

    /// Watches no longer: whatever a renewal under way answers, it says nothing to anybody.
    pub(crate) fn remove(&self, hold: &Hold) -> Option<Tenancy> {
        let mut inner = self.inner.borrow_mut();
        let party = inner.entry_of(hold)?.settle();
        inner.schedule(hold.watch, None);
        let entry = inner.entries.remove(&hold.watch)?;
        let until = entry.hold.until();
        Some(Tenancy { until, party, ..entry.tenancy })
    }

    /// Renews now.
    pub(crate) fn ensure(&self, hold: &Hold, reply: oneshot::Sender<Result<()>>) {
        let now = self.clock.now();
        let mut inner = self.inner.borrow_mut();
        let Some(entry) = inner.entry_of(hold) else {
            drop(reply.send(hold.check().map(drop).map_err(Error::from)));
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

    /// Takes those out that are to be looked at now, or so soon that one request may renew them all.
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
