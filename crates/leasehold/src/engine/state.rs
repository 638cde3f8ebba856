//! The state that a lease shares with the engine: its expiry and its status.

pub(crate) mod heartbeat;
mod mode;
pub(crate) mod status;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};
use std::time::Duration;

use leasehold_core::{BootTime, Claim, Clock, LockName, Lost, LostReason, Owner, Process, Token, fault};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::engine::deadlock::nesting::Asker;
use crate::engine::state::heartbeat::Pulse;
use crate::engine::state::mode::Shape;
use crate::engine::state::status::{Board, LeaseState, News, Untold};
use crate::engine::wait_queue::Party;

/// The id of the next tenure.
static NEXT: AtomicU64 = AtomicU64::new(1);

/// The shared state of one tenure of a lease.
#[derive(Debug)]
pub(crate) struct Hold {
    /// The tenure's unique id.
    pub(crate) id: u64,
    /// The watchdog's id for the claim, which is the id of its first tenure.
    pub(crate) watch: u64,
    pub(crate) name: LockName,
    /// The current share and token.
    pub(crate) shape: Shape,
    pub(crate) ttl: Duration,
    owner: Arc<Owner>,
    owner_id: OnceLock<String>,
    pub(crate) since: BootTime,
    pub(crate) clock: Clock,
    /// The process that was granted the lease. A forked child does not inherit it.
    process: Process,
    /// The expiry, in nanoseconds on the boot clock. Permanently 0 once the lease has ended.
    until: AtomicU64,
    /// Set once the acquire has returned the lease. Until then it is not renewed.
    taken: AtomicBool,
    /// Set once a task listens for the loss of the lease.
    listened_to: AtomicBool,
    /// The liveness of the future that holds this lease while it waits for other locks, if there is one.
    pulse: Mutex<Option<Arc<Pulse>>>,
    /// When the holder could start work. Time spent waiting for the other locks of a set does not count.
    begun: AtomicU64,
    /// Set if the holder marked the lease as unused, so that releasing it skips the `at_least` cooldown.
    idle: AtomicBool,
    /// The caller, if the lease came from an acquire.
    asker: OnceLock<Asker>,
    board: Board,
    /// The local queue that the lease can be handed off to.
    party: Weak<Party>,
}

impl Hold {
    /// Creates the first tenure of a claim.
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

    /// Creates the next tenure of the same claim, with the same expiry.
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
            listened_to: AtomicBool::new(false),
            pulse: Mutex::default(),
            begun: AtomicU64::new(since.as_nanos()),
            idle: AtomicBool::new(false),
            asker: OnceLock::new(),
            board: Board::new(),
            party,
        }
    }

    /// Returns the local queue that the lease can be handed off to, if there is one.
    pub(crate) fn party(&self) -> Option<Arc<Party>> {
        self.party.upgrade()
    }

    /// Returns the owner's public id, `host/pid/tag`.
    pub(crate) fn owner_id(&self) -> &str {
        self.owner_id.get_or_init(|| self.owner.id())
    }

    /// Returns the expiry, or time zero once the lease has ended.
    pub(crate) fn until(&self) -> BootTime {
        BootTime::from_nanos(self.until.load(Ordering::SeqCst))
    }

    pub(crate) fn remaining(&self) -> Duration {
        if self.is_forked() { Duration::ZERO } else { self.until().since(self.clock.now()) }
    }

    pub(crate) fn is_forked(&self) -> bool {
        !self.process.is_this()
    }

    /// Returns the token if the lease is valid now. A failure is permanent, because the caller may have acted
    /// on it.
    pub(crate) fn check(&self) -> Result<Token, Lost> {
        if self.is_forked() {
            return Err(Lost::new(LostReason::Forked));
        }
        if self.clock.now() >= self.until() {
            // If the lease already ended for another reason, that reason is kept.
            return Err(self.end(LostReason::Expired));
        }
        Ok(self.token())
    }

    /// Returns the current token. It increases on an upgrade.
    pub(crate) fn token(&self) -> Token {
        self.shape.token()
    }

    /// Extends the lease unless it has ended or expired. A lost lease is never revived, even if the store
    /// kept it a little longer.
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

    /// Marks the lease as endangered and notifies its listeners. Returns `false` if it was already endangered
    /// or lost.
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

    /// Ends the lease and notifies its listeners. Returns this reason, or the earlier one if it had already
    /// ended.
    pub(crate) fn end(&self, reason: LostReason) -> Lost {
        let (lost, untold) = self.end_untold(reason);
        untold.into_iter().for_each(Untold::tell);
        lost
    }

    /// Like `end`, but returns the notification, for a caller that must release its locks before sending it.
    pub(crate) fn end_untold(&self, reason: LostReason) -> (Lost, Option<Untold>) {
        let mut stands = reason;
        let untold = self.board.write(|news| {
            // Set under the status lock, so that a reader that sees the end blocks until the reason is set.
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

    /// Returns why the lease ended, if it has.
    pub(crate) fn reason(&self) -> Option<LostReason> {
        self.with_board(|board| board.read().reason)
    }

    pub(crate) fn state(&self) -> LeaseState {
        match self.check() {
            Ok(_) => self.board.read().state,
            Err(_) => LeaseState::Lost,
        }
    }

    pub(crate) fn news(&self) -> watch::Receiver<News> {
        self.with_board(Board::listen)
    }

    pub(crate) fn cancelled(&self) -> CancellationToken {
        self.with_board(Board::cancelled)
    }

    /// Reads the status. A forked child must not use its copy, which is never updated and may be locked
    /// forever.
    fn with_board<T>(&self, read: impl FnOnce(&Board) -> T) -> T {
        if self.is_forked() { read(&Board::lost(LostReason::Forked)) } else { read(&self.board) }
    }

    /// Records that a task listens for the loss of the lease, and returns whether it is the first.
    pub(crate) fn first_listener(&self) -> bool {
        !self.listened_to.swap(true, Ordering::SeqCst)
    }

    /// Records the caller that acquired the lease.
    pub(crate) fn asked_by(&self, asker: Asker) {
        // A hold is acquired only once.
        drop(self.asker.set(asker));
    }

    /// Returns the caller, if the lease came from an acquire.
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

    /// Ties the lease to a future that is still waiting for other locks. It is renewed only while that future
    /// is polled.
    pub(crate) fn follow(&self, pulse: &Arc<Pulse>) {
        self.begun.store(u64::MAX, Ordering::SeqCst);
        *self.pulse.lock().unwrap_or_else(PoisonError::into_inner) = Some(pulse.clone());
    }

    /// Unties the lease from that future once all locks are held, and starts its hold time.
    pub(crate) fn begin(&self) {
        self.begun.store(self.clock.now().as_nanos(), Ordering::SeqCst);
        *self.pulse.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Returns the start of the hold time, or `None` while other locks are still being acquired.
    pub(crate) fn begun(&self) -> Option<BootTime> {
        Some(self.begun.load(Ordering::SeqCst)).filter(|begun| *begun != u64::MAX).map(BootTime::from_nanos)
    }

    /// Returns whether the lease should be renewed: it was received, and any future that it is tied to was
    /// polled in the last `within`.
    pub(crate) fn is_wanted(&self, within: Duration) -> bool {
        let pulse = self.pulse.lock().unwrap_or_else(PoisonError::into_inner).clone();
        self.is_taken() && pulse.is_none_or(|pulse| pulse.shows_life(within))
    }
}

/// The result of extending a lease.
#[must_use = "listeners are not notified until this is sent"]
pub(crate) struct Extended {
    /// Whether the lease is still valid, and so was extended.
    pub(crate) holds: bool,
    untold: Option<Untold>,
}

impl Extended {
    pub(crate) fn tell(self) {
        self.untold.into_iter().for_each(Untold::tell);
    }
}
