//! What a lease and the engine share: until when it holds, and what became of it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};
use std::time::Duration;

use leasehold_core::{BootTime, Claim, Clock, LockName, Lost, LostReason, Owner, Process, Token, fault};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::nesting::Asker;
use crate::news::{Board, LeaseState, News, Untold};
use crate::party::Party;
use crate::pulse::Pulse;
use crate::shape::Shape;

/// The number of the next tenure.
static NEXT: AtomicU64 = AtomicU64::new(1);

/// One tenure of a lease.
#[derive(Debug)]
pub(crate) struct Hold {
    /// Tells tenures apart.
    pub(crate) id: u64,
    /// By which number the watchdog knows the claim behind it: that of its first tenure.
    pub(crate) watch: u64,
    pub(crate) name: LockName,
    /// What it takes, and under which token.
    pub(crate) shape: Shape,
    pub(crate) ttl: Duration,
    owner: Arc<Owner>,
    owner_id: OnceLock<String>,
    pub(crate) since: BootTime,
    pub(crate) clock: Clock,
    /// The process that it was granted to: a fork does not inherit it.
    process: Process,
    /// The end of validity in nanoseconds on the boot clock; 0 once the lease has ended, for good.
    until: AtomicU64,
    /// Set once the acquire has returned it: what nobody took is not renewed.
    taken: AtomicBool,
    /// The future that it waits with for others, if it does.
    pulse: Mutex<Option<Arc<Pulse>>>,
    /// Since when somebody has worked under it, as far as may be: what is held while others are waited for is not.
    begun: AtomicU64,
    /// Set by a holder under whose lease nothing was done: it need not keep the name shut.
    idle: AtomicBool,
    /// Who took it, where an acquire did.
    asker: OnceLock<Asker>,
    board: Board,
    /// Those of this process who may get it next.
    party: Weak<Party>,
}

impl Hold {
    /// The first tenure under a claim.
    pub(crate) fn first(
        claim: &Claim,
        token: Token,
        (since, until): (BootTime, BootTime),
        clock: &Clock,
        party: Weak<Party>,
    ) -> Self {
        let Claim { name, ttl, owner, share, .. } = claim;
        let owned = (name.clone(), owner.clone(), clock.clone());
        Self::new(None, owned, *ttl, Process::this(), Shape::new(*share, token), (since, until), party)
    }

    /// The next tenure under the same claim, which holds for as long as this one.
    pub(crate) fn next(&self, token: Token, since: BootTime) -> Self {
        let owned = (self.name.clone(), self.owner.clone(), self.clock.clone());
        let shape = Shape::new(self.shape.share(), token);
        let party = self.party.clone();
        Self::new(Some(self.watch), owned, self.ttl, self.process, shape, (since, self.until()), party)
    }

    fn new(
        watch: Option<u64>,
        (name, owner, clock): (LockName, Arc<Owner>, Clock),
        ttl: Duration,
        process: Process,
        shape: Shape,
        (since, until): (BootTime, BootTime),
        party: Weak<Party>,
    ) -> Self {
        let id = NEXT.fetch_add(1, Ordering::Relaxed);
        Self {
            id,
            watch: watch.unwrap_or(id),
            name,
            shape,
            ttl,
            owner,
            owner_id: OnceLock::new(),
            since,
            clock,
            process,
            until: AtomicU64::new(until.as_nanos()),
            taken: AtomicBool::new(false),
            pulse: Mutex::default(),
            begun: AtomicU64::new(since.as_nanos()),
            idle: AtomicBool::new(false),
            asker: OnceLock::new(),
            board: Board::new(),
            party,
        }
    }

    /// Those of this process who may get it next, if there can be any.
    pub(crate) fn party(&self) -> Option<Arc<Party>> {
        self.party.upgrade()
    }

    /// Who holds it, as others read it: `host/pid/tag`.
    pub(crate) fn owner_id(&self) -> &str {
        self.owner_id.get_or_init(|| self.owner.id())
    }

    /// Until when it holds; the beginning of time once it ended.
    pub(crate) fn until(&self) -> BootTime {
        BootTime::from_nanos(self.until.load(Ordering::SeqCst))
    }

    pub(crate) fn remaining(&self) -> Duration {
        if self.is_forked() { Duration::ZERO } else { self.until().since(self.clock.now()) }
    }

    pub(crate) fn is_forked(&self) -> bool {
        !self.process.is_this()
    }

    /// Whether it holds now. Once this said no it always will: whoever was told "lost" has acted on it.
    pub(crate) fn check(&self) -> Result<Token, Lost> {
        if self.is_forked() {
            return Err(Lost::new(LostReason::Forked));
        }
        if self.clock.now() >= self.until() {
            // If it ended for another reason, that one stands.
            return Err(self.end(LostReason::Expired));
        }
        Ok(self.token())
    }

    /// The token of the present tenure; it rises when the lease grows.
    pub(crate) fn token(&self) -> Token {
        self.shape.token()
    }

    /// Prolongs it, unless it has ended or its time is up: a lost lease never comes back to life, even if the
    /// store kept it a little longer.
    pub(crate) fn extend(&self, until: BootTime) -> Extended {
        let now = self.clock.now().as_nanos();
        let extended = self.until.fetch_update(Ordering::SeqCst, Ordering::SeqCst, |end| {
            let alive = end != 0 && now < end;
            (alive || fault!("lost_comes_back")).then(|| end.max(until.as_nanos()))
        });
        let untold = extended.ok().and_then(|_| {
            self.board.write(|news| {
                let stands = news.reason.is_none() || fault!("lost_comes_back");
                if stands {
                    (news.state, news.reason) = (LeaseState::Held, None);
                }
                stands
            })
        });
        Extended { holds: extended.is_ok(), untold }
    }

    /// Warns the holder, once; says whether this was the time.
    pub(crate) fn endanger(&self) -> bool {
        let warned = self.board.write(|news| {
            let warn = news.state == LeaseState::Held;
            if warn {
                news.state = LeaseState::Endangered;
            }
            warn
        });
        let was_time = warned.is_some();
        warned.into_iter().for_each(Untold::tell);
        was_time
    }

    /// Ends it for this reason, unless it has ended for another; gives the reason that stands.
    pub(crate) fn end(&self, reason: LostReason) -> Lost {
        let (lost, untold) = self.end_untold(reason);
        untold.into_iter().for_each(Untold::tell);
        lost
    }

    /// The same for a caller who holds locks, and tells it afterwards.
    pub(crate) fn end_untold(&self, reason: LostReason) -> (Lost, Option<Untold>) {
        let mut stands = reason;
        let untold = self.board.write(|news| {
            // Whoever finds it at an end then waits here for the reason.
            self.until.store(0, Ordering::SeqCst);
            match news.reason {
                Some(earlier) => {
                    stands = earlier;
                    false
                }
                None => {
                    (news.state, news.reason) = (LeaseState::Lost, Some(reason));
                    true
                }
            }
        });
        (Lost::new(stands), untold)
    }

    /// What became of it.
    pub(crate) fn reason(&self) -> Option<LostReason> {
        self.board.read().reason
    }

    pub(crate) fn state(&self) -> LeaseState {
        match self.check() {
            Ok(_) => self.board.read().state,
            Err(_) => LeaseState::Lost,
        }
    }

    pub(crate) fn news(&self) -> watch::Receiver<News> {
        self.board.listen()
    }

    pub(crate) fn cancelled(&self) -> CancellationToken {
        self.board.cancelled()
    }

    /// Remembers who took it.
    pub(crate) fn asked_by(&self, asker: Asker) {
        // A hold is taken once.
        drop(self.asker.set(asker));
    }

    /// Who took it, where an acquire did.
    pub(crate) fn asker(&self) -> Option<&Asker> {
        self.asker.get()
    }

    pub(crate) fn take(&self) {
        self.taken.store(true, Ordering::SeqCst);
    }

    pub(crate) fn was_idle(&self) {
        self.idle.store(true, Ordering::SeqCst);
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.idle.load(Ordering::SeqCst)
    }

    pub(crate) fn is_taken(&self) -> bool {
        self.taken.load(Ordering::SeqCst)
    }

    /// Ties it to a future that waits for others with it.
    pub(crate) fn follow(&self, pulse: &Arc<Pulse>) {
        self.begun.store(u64::MAX, Ordering::SeqCst);
        *self.pulse.lock().unwrap_or_else(PoisonError::into_inner) = Some(pulse.clone());
    }

    /// Unties it: all are held.
    pub(crate) fn begin(&self) {
        self.begun.store(self.clock.now().as_nanos(), Ordering::SeqCst);
        *self.pulse.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// From when on it counts how long it is held; `None` while others are waited for with it.
    pub(crate) fn begun(&self) -> Option<BootTime> {
        Some(self.begun.load(Ordering::SeqCst)).filter(|begun| *begun != u64::MAX).map(BootTime::from_nanos)
    }

    /// Whether somebody wants it renewed: it was taken, and the future that has it, if one still has, was polled in so
    /// long a time.
    pub(crate) fn is_wanted(&self, within: Duration) -> bool {
        let pulse = self.pulse.lock().unwrap_or_else(PoisonError::into_inner).clone();
        self.is_taken() && pulse.is_none_or(|pulse| pulse.shows_life(within))
    }
}

/// What came of prolonging a lease.
#[must_use = "who listens hears of it when it is told"]
pub(crate) struct Extended {
    /// Whether it holds, for longer now.
    pub(crate) holds: bool,
    untold: Option<Untold>,
}

impl Extended {
    pub(crate) fn tell(self) {
        self.untold.into_iter().for_each(Untold::tell);
    }
}
