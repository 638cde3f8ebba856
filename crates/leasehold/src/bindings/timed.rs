//! Locks on Redis with a timeout that the holder can move, as in redis-py.

mod sharing;
mod stored;

use std::future::poll_fn;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Poll, Waker};
use std::time::Duration;

use futures_util::FutureExt as _;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::store_support::hex_id;
use leasehold_core::{ConfigError, Entry, Error, Lost, LostReason, Note, Result, Token};

use self::sharing::Sharing;
use self::stored::Stored;
use super::detached;
use super::lock::Wait;
use crate::client::Leasehold;
use crate::engine::Engine;
use crate::engine::options::{AcquireOptions, DetachedOptions};
use crate::lease::acquire::Acquire;
use crate::lease::ticket::LeaseTicket;
use crate::lease::{Lease, outer};

/// The shortest TTL of a claim. A shorter grant may end before a slow client has received it.
const MIN_CLAIM_TTL: Duration = Duration::from_secs(1);
/// The longest TTL of a lease that the watchdog renews.
const RENEWED_TTL: Duration = Duration::from_secs(30);

/// The Redis store ends a cooldown with this note when its key is deleted.
const KEY_BOUND_NOTE: &str = "its holder has exited; deleting the key frees it";

/// What ends a lock at its timeout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Timer {
    /// This process, which renews a short lease until then. The lock is soon free if the process dies.
    Process,
    /// The store. The lock needs this process only if it has no timeout, or one beyond the longest TTL.
    Store,
}

/// A change of the time that a lock has left.
#[derive(Debug, Clone, Copy)]
pub enum Change {
    /// Adds to it.
    Add(Duration),
    /// Takes from it.
    Subtract(Duration),
    /// Replaces it.
    Set(Duration),
}

impl Change {
    fn apply(self, left: Duration) -> Duration {
        match self {
            Self::Add(time) => left.saturating_add(time),
            Self::Subtract(time) => left.saturating_sub(time),
            Self::Set(time) => time,
        }
    }
}

/// The description of a lock.
#[derive(Debug, Clone)]
pub struct TimedLock {
    /// The name, which no namespace may precede.
    pub name: Arc<str>,
    /// What ends the lock.
    pub timer: Timer,
    /// A limit for the TTL, if that should be lower than the store's.
    pub longest_ttl: Option<Duration>,
}

impl TimedLock {
    /// Returns `None` if the lock is not free in time. With [`Timer::Store`], other processes can [`find`](Self::find) the
    /// lease by its `label`.
    pub async fn acquire(
        &self,
        client: &Leasehold,
        timeout: Option<Duration>,
        wait: Wait,
        label: Option<&[u8]>,
    ) -> Result<Option<TimedLease>> {
        let stored_timeout = timeout.filter(|_| self.timer == Timer::Store);
        let longest = stored_timeout.map_or(RENEWED_TTL, |_| self.longest_ttl(client));
        let ttl = timeout.unwrap_or(longest).min(longest).max(MIN_CLAIM_TTL);
        let mut lease = match self.wait_for(client, ttl, wait, label).await {
            Err(Error::Busy(_) | Error::TimedOut { .. }) => return Ok(None),
            lease => lease?,
        };
        let token = lease.token();
        let timer = self.timer;
        let ticket = if timer == Timer::Store { Some(first_ticket(&lease)?) } else { None };
        let state = match ticket.clone().zip(stored_timeout) {
            Some((ticket, timeout)) => {
                let is_fresh = lease.keep_fresh();
                let stored = Stored::new(ticket, longest, is_fresh);
                if timeout != ttl {
                    let mut abandoned = Abandoned(Some((client, &stored)));
                    stored.change(client, Change::Set(timeout)).await?;
                    abandoned.0 = None;
                }
                State::Stored(stored)
            }
            None => {
                // Another process may release it after this one has ended.
                lease.keeps_on_drop = timer == Timer::Store;
                let holder = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
                State::Renewed { lease, timeout, _holder: holder }
            }
        };
        Ok(Some(TimedLease::new(client, token, ticket, state)))
    }

    async fn wait_for(
        &self,
        client: &Leasehold,
        ttl: Duration,
        wait: Wait,
        label: Option<&[u8]>,
    ) -> Result<Lease> {
        let lock =
            client.lock(&*self.name).ttl(ttl).note(label.map(note_of).transpose()?.unwrap_or_default());
        let (is_try, wait) = match wait {
            Wait::Forever => (false, None),
            Wait::Within(Duration::ZERO) | Wait::Try => (true, None),
            Wait::Within(wait) => (false, Some(wait)),
        };
        // A detached lease is never passed from task to task, so its id and its label are those of one holder.
        let detached = (self.timer == Timer::Store).then(|| {
            let owner = client.client.shared.owner.clone();
            Box::new(DetachedOptions { owner, id: None, may_repeat_claim: false })
        });
        let options = Arc::new(AcquireOptions { detached, ..lock.options(is_try)? });
        if client.client.shared.enclosing.may_hold(&options.name) {
            Box::pin(outer::refuse_if_held(&client.client, &options.name)).await?;
        }
        let acquire =
            |wait: Option<Duration>| Acquire::new(client.client.clone(), options, wait, wait.is_some()).one();
        if is_try {
            return acquire(wait).await;
        }
        let sharing = Sharing { client, name: &self.name };
        let wait = sharing.give_way(wait).await;
        sharing.watch_during(acquire(wait)).await
    }

    /// Returns the lease that holds the lock, if it has this label or [default label](TimedLease::default_label).
    pub async fn find(&self, client: &Leasehold, label: &[u8]) -> Result<Option<TimedLease>> {
        let snapshot = client.inspect(&*self.name).await?;
        let note = note_of(label).ok();
        let has_label = |holder: &&Entry| {
            note.as_deref().is_some_and(|note| holder.note.text() == Some(note))
                || hex_id(holder.id).as_bytes() == label
        };
        let holder = snapshot.holders.iter().find(has_label);
        Ok(holder.and_then(|holder| LeaseTicket::of(&snapshot.name, holder)).map(|it| self.adopt(client, it)))
    }

    /// Returns a handle to a lease of another process. It makes no request.
    pub fn adopt(&self, client: &Leasehold, ticket: LeaseTicket) -> TimedLease {
        let stored = Stored::new(ticket.clone(), self.longest_ttl(client), false);
        TimedLease::new(client, ticket.token(), Some(ticket), State::Stored(stored))
    }

    fn longest_ttl(&self, client: &Leasehold) -> Duration {
        self.longest_ttl.unwrap_or(Duration::MAX).min(*client.capabilities().ttl.end())
    }
}

/// Releases a stored lease whose acquire fails or is cancelled.
struct Abandoned<'a>(Option<(&'a Leasehold, &'a Stored)>);

impl Drop for Abandoned<'_> {
    fn drop(&mut self) {
        drop(self.0.map(|(client, stored)| stored.end(client)));
    }
}

/// Returns the note that stands for a label. Different labels have different notes.
fn note_of(label: &[u8]) -> Result<String> {
    const PREFIX: &str = "token=";
    let note = format!("{PREFIX}{}", label.escape_ascii());
    let limit = Note::MAX_BYTES - PREFIX.len();
    if note.len() > Note::MAX_BYTES {
        let message = format!("the token is too long: the limit is {limit} characters, counted with escapes");
        return Err(ConfigError::new(message).into());
    }
    Ok(note)
}

/// Returns the ticket of a detached lease that has just been acquired, without waiting for the engine.
fn first_ticket(lease: &Lease) -> Result<LeaseTicket> {
    lease.check()?;
    let shared = lease.shared();
    let claim = shared.detached_claim().ok_or(Lost::new(LostReason::Released))?;
    Ok(LeaseTicket { claim, tenure: shared.tenure(), transferring: false })
}

/// Like [`Lease::ticket`], without a request.
async fn credentials(client: &Leasehold, lease: &Lease) -> Result<LeaseTicket> {
    let shared = lease.shared().clone();
    let read = move |engine: Rc<Engine>| async move { engine.watchdog.credentials(&shared) }.boxed_local();
    let found = client.client.on_engine(read).await?;
    lease.check()?;
    let (claim, tenure) = found.ok_or(Lost::new(LostReason::Released))?;
    Ok(LeaseTicket { claim, tenure, transferring: false })
}

#[derive(Debug)]
enum State {
    /// The watchdog renews it.
    Renewed {
        lease: Lease,
        /// The timeout, which starts on delivery.
        timeout: Option<Duration>,
        /// The engine knows the holder by the address of this waker, which therefore must not be reused.
        _holder: Waker,
    },
    /// Its expiry in the store is its timeout.
    Stored(Arc<Stored>),
    Released,
}

/// What an operation needs of a [`State`].
enum View {
    Renewed(Lease),
    Stored(Arc<Stored>),
}

/// A held lock. Every operation goes by its claim's id, so none affects a later holder with the same label.
#[derive(Debug)]
pub struct TimedLease {
    client: Leasehold,
    token: Token,
    ticket: Option<LeaseTicket>,
    state: Mutex<State>,
    /// Whether a release of a stored lease has begun.
    is_releasing: AtomicBool,
}

impl TimedLease {
    fn new(client: &Leasehold, token: Token, ticket: Option<LeaseTicket>, state: State) -> Self {
        Self { client: client.clone(), token, ticket, state: Mutex::new(state), is_releasing: false.into() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }

    fn view(&self) -> Result<View, Lost> {
        match &*self.state() {
            State::Renewed { lease, .. } => lease.check().map(|_| View::Renewed(lease.view())),
            State::Stored(stored) => Ok(View::Stored(stored.clone())),
            State::Released => Err(Lost::new(LostReason::Released)),
        }
    }

    /// Starts the timeout of [`Timer::Process`]. Call it just before the caller's code runs. Fails if the lease has ended.
    pub fn deliver(&self) -> Result<()> {
        match &*self.state() {
            State::Renewed { lease, timeout: timeout @ Some(_), .. } => lease.set_deadline(*timeout),
            State::Renewed { lease, .. } => Ok(lease.check().map(drop)?),
            State::Stored(_) | State::Released => Ok(()),
        }
    }

    /// Returns the fencing token.
    pub fn token(&self) -> Token {
        self.token
    }

    /// Returns what a forked child needs to [adopt](TimedLock::adopt) the lease, or `None` for [`Timer::Process`].
    pub fn ticket(&self) -> Option<&LeaseTicket> {
        self.ticket.as_ref()
    }

    /// Returns a label that only this lease has, or `None` for [`Timer::Process`].
    pub fn default_label(&self) -> Option<String> {
        self.ticket.as_ref().map(|ticket| hex_id(ticket.claim.id))
    }

    /// Returns the time until the timeout, if this process keeps it.
    pub fn deadline(&self) -> Option<Duration> {
        match self.view().ok()? {
            View::Renewed(lease) => lease.deadline(),
            View::Stored(stored) => stored.deadline(self.client.clock()),
        }
    }

    /// Returns whether the lock depends on renewals, which end when this is dropped.
    pub fn is_renewed(&self) -> bool {
        matches!(self.view(), Ok(View::Renewed(_))) || self.deadline().is_some()
    }

    /// Asks the store whether the lease still holds the lock.
    pub async fn is_held(&self) -> Result<bool> {
        match self.confirm().await {
            Err(Error::Lost(_)) => Ok(false),
            confirmed => confirmed.map(|()| true),
        }
    }

    /// A renewed lease would learn only at its next renewal that its key was deleted.
    async fn confirm(&self) -> Result<()> {
        let ticket = match self.view()? {
            View::Renewed(lease) => credentials(&self.client, &lease).await?,
            View::Stored(stored) => stored.ticket.clone(),
        };
        let entry = detached::find(&self.client, ticket.name(), ticket.claim.id).await?;
        self.view()?;
        entry.map(drop).ok_or_else(|| Lost::new(LostReason::StoreForgot).into())
    }

    /// Changes the time that is left. Returns `false` if there is no timeout to add to. If no time would be left, a
    /// stored lease ends, and a renewed one stays as it is.
    pub async fn extend(&self, change: Change) -> Result<bool> {
        let lease = match self.view()? {
            View::Renewed(lease) => lease,
            View::Stored(stored) => return stored.change(&self.client, change).await.map(|()| true),
        };
        self.confirm().await?;
        let left = match (lease.deadline(), change) {
            (None, Change::Add(_) | Change::Subtract(_)) => return Ok(false),
            (left, change) => change.apply(left.unwrap_or_default()),
        };
        if !left.is_zero() {
            lease.set_deadline(Some(left))?;
        }
        Ok(true)
    }

    /// Releases the lock. After a store error or a cancellation that continues in the background, and a second call
    /// does not report the first one's effect as a loss.
    pub async fn release(&self) -> Result<()> {
        let stored = match self.take_for_end() {
            State::Renewed { lease, _holder, .. } => return lease.release().await,
            State::Stored(stored) => stored,
            State::Released => return Ok(()),
        };
        let is_repeat = self.is_releasing.swap(true, Ordering::SeqCst);
        match stored.end_now(&self.client).await {
            Err(Error::Lost(_)) if is_repeat => Ok(()),
            released => released,
        }
    }

    /// Leaves the rest of the timeout, however long, to the store, for a process that is about to end. A renewed lease
    /// becomes a cooldown, which ends if the key is deleted.
    pub async fn outlast_process(&self) -> Result<()> {
        let Some(left) = self.deadline() else { return Ok(()) };
        match self.take_for_end() {
            State::Renewed { lease, _holder, .. } => lease.release_with_cooldown(left, KEY_BOUND_NOTE).await,
            State::Stored(stored) => {
                stored.stop_renewing();
                Stored::new(stored.ticket.clone(), Duration::MAX, false)
                    .change(&self.client, Change::Set(left))
                    .await
            }
            State::Released => Ok(()),
        }
    }

    /// Takes a renewed lease, which can end only once. A stored one stays, because its release can be repeated.
    fn take_for_end(&self) -> State {
        match &mut *self.state() {
            State::Stored(stored) => State::Stored(stored.clone()),
            state => std::mem::replace(state, State::Released),
        }
    }
}
