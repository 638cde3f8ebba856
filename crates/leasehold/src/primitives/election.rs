//! Leader election. Each leader's term ends before the next one can start.

pub(crate) mod campaigns;
pub(crate) mod leader_watch;
pub(crate) mod term;

use std::convert::Infallible;
use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::Either;
use leasehold_core::{LockName, NameError, Queueing, Result};

use crate::client::{Client, Leasehold};
use crate::engine::options;
use crate::primitives::election::campaigns::Campaigns;
use crate::primitives::election::leader_watch::LeaderWatch;
use crate::primitives::election::term::Term;
use crate::primitives::mutex::Lock;
use crate::primitives::run::{first_of, poll_under, while_valid};

/// How long to wait before campaigning again after the store has failed for longer than the client's timeout.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A handle to a leader election: its name and options. The handle does nothing by itself and can be reused.
///
/// | Method | Purpose |
/// |---|---|
/// | [`lead`](Self::lead) | Campaigns in a loop and runs a closure during each term |
/// | [`lead_with`](Self::lead_with) | The same, for an `async move` closure that captures state |
/// | [`campaign`](Self::campaign) | Waits to become leader and returns the term |
/// | [`watch`](Self::watch) | Observes the leader without campaigning |
///
/// An election is a lock with FIFO waiters, on stores that have a queue. A leader that resigns and campaigns
/// again joins the back of the queue. `leasehold run` and [`Leasehold::lock`] compete in the election if they
/// use the same name.
#[derive(Debug, Clone)]
#[must_use = "an election does nothing until you call `lead`, `campaign` or `watch`"]
pub struct Election {
    lock: Lock,
    client: Arc<Client>,
    name: Result<LockName, NameError>,
}

impl Leasehold {
    /// Returns a handle to the election `name`. This does not contact the store. An invalid name is reported
    /// on first use.
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// use std::ops::ControlFlow;
    /// use std::time::Duration;
    ///
    /// let client = leasehold::Leasehold::memory();
    /// let served = client
    ///     .election("indexer")
    ///     .ttl(Duration::from_secs(15))
    ///     .lead(async |term| {
    ///         println!("leading under token {}", term.token()); // send it with every write
    ///         ControlFlow::Break("served") // `()` instead would campaign forever
    ///     })
    ///     .await?;
    /// assert_eq!(served, "served");
    /// # Ok(()) });
    /// ```
    pub fn election(&self, name: impl AsRef<str>) -> Election {
        let lock = self.lock(&name);
        let lock = if self.capabilities().queueing == Queueing::Never { lock } else { lock.fair() };
        let name = LockName::parse(name.as_ref()).and_then(|name| name.within(&self.namespace));
        Election { lock, client: self.client.clone(), name }
    }
}

impl Election {
    /// Sets the TTL, which is the failover time if the leader's machine dies. Defaults to 30 s. See
    /// [`Lock::ttl`].
    pub fn ttl(self, ttl: Duration) -> Self {
        Self { lock: self.lock.ttl(ttl), ..self }
    }

    /// Sets how long before expiry the leader is told to shut down if renewals are failing. Defaults to a
    /// sixth of the TTL. See [`Lock::grace`].
    pub fn grace(self, grace: Duration) -> Self {
        Self { lock: self.lock.grace(grace), ..self }
    }

    /// Attaches a note about this candidate that other clients can read, such as its address. See
    /// [`Lock::note`].
    pub fn note(self, note: impl AsRef<str>) -> Self {
        Self { lock: self.lock.note(note), ..self }
    }

    /// Waits indefinitely to become the leader.
    ///
    /// # Errors
    ///
    /// Same as [`Lock::acquire`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::acquire`]: a term won in the meantime is resigned in the background.
    ///
    /// # Examples
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// # let client = leasehold::Leasehold::memory();
    /// let term = client.election("indexer").campaign().await?;
    /// println!("write under token {}", term.check()?);
    /// term.resign().await?;
    /// # Ok(()) });
    /// ```
    pub async fn campaign(&self) -> Result<Term> {
        // A term outlasts any transaction.
        Term::begin(self.lock.clone().without_db().acquire().await?, &self.client)
    }

    /// Campaigns in a loop and calls `work` with each term.
    ///
    /// Campaigns again when `work` returns or the term ends, until `work` returns [`ControlFlow::Break`] (see
    /// [`AfterTerm`]). While the store is unreachable, it retries indefinitely. From the second term in a row that
    /// lasts less than a second, it waits before it campaigns: 100 ms at first, doubling up to 10 s.
    ///
    /// If renewals fail, [`Term::cancelled`] fires first. If `work` is still running at the end of the term,
    /// its future is dropped before another leader can start. This relies on the executor making progress, so
    /// code that blocks must call [`Term::check`] before each step. Calling [`Term::resign`] inside `work`
    /// also cancels it.
    ///
    /// The future that `work` returns cannot borrow from it. For an `async move` closure that captures state, use
    /// [`lead_with`](Self::lead_with).
    ///
    /// # Errors
    ///
    /// Returns an error if the name or note is invalid, the store does not accept the TTL or denies access,
    /// or the client is closed.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops `work` and resigns in the background.
    ///
    /// # Examples
    ///
    /// See [`Leasehold::election`].
    pub async fn lead<V, F>(&self, mut work: impl FnMut(Term) -> F) -> Result<V::Stop>
    where
        V: AfterTerm,
        // Not `AsyncFnMut(&Term)`: the compiler cannot yet prove that such a future is `Send`.
        F: Future<Output = V>,
    {
        let mut campaigns = Campaigns::new(self);
        loop {
            let term = campaigns.next().await?;
            let done = {
                // Poll the end of the term first: work that finishes at the same moment counts as
                // unprotected.
                let over = pin!(term.ends());
                let leases = term.leases();
                let work = pin!(poll_under(&leases, work(term.view())));
                match first_of(over, while_valid(work, || term.check().map(drop))).await {
                    Either::Left(_) => None,
                    Either::Right(verdict) => verdict.ok(),
                }
            };
            match done {
                // Release in the background: the store is either unreachable or has already ended the lease.
                None => drop(term),
                Some(verdict) => {
                    resign_after_work(term).await;
                    if let Some(stop) = verdict.stop() {
                        return Ok(stop);
                    }
                }
            }
        }
    }

    /// Like [`lead`](Self::lead), for an `async move` closure that captures state. Each term calls a clone of `work`, so
    /// it may capture `Arc`s and shared references, but no `&mut`.
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// use std::ops::ControlFlow;
    /// use std::sync::Arc;
    ///
    /// async fn index(queue: &[&str], term: &leasehold::Term) -> leasehold::Result<usize> {
    ///     println!("indexing {queue:?} under token {}", term.check()?);
    ///     Ok(queue.len())
    /// }
    ///
    /// let client = leasehold::Leasehold::memory();
    /// let queue = Arc::new(vec!["a", "b"]);
    /// let election = client.election("indexer").note("10.0.0.7:80");
    /// let indexed = election.lead_with(async move |term| {
    ///     tokio::select! {
    ///         count = index(&queue, &term) => count.map(ControlFlow::Break),
    ///         () = term.until_cancelled() => Ok(ControlFlow::Continue(())), // Stop, and campaign again.
    ///     }
    /// });
    /// assert_eq!(indexed.await??, 2);
    /// # Ok(()) });
    /// ```
    ///
    /// # Errors
    ///
    /// Same as [`lead`](Self::lead).
    ///
    /// # Cancel safety
    ///
    /// Same as [`lead`](Self::lead).
    pub async fn lead_with<V: AfterTerm>(
        &self,
        work: impl AsyncFnOnce(Term) -> V + Clone,
    ) -> Result<V::Stop> {
        self.lead(move |term| call(work.clone(), term)).await
    }

    /// Campaigns until elected, retrying while the store is unreachable.
    pub(crate) async fn next_term(&self) -> Result<Term> {
        loop {
            match self.campaign().await {
                Err(error) if error.is_worth_waiting_out() => {
                    tracing::warn!(
                        target: "leasehold::election",
                        %error, "cannot campaign now, trying again"
                    );
                    self.client.pause(options::jitter(RETRY_DELAY)).await?;
                }
                response => return response,
            }
        }
    }

    /// Observes the leader without campaigning, until the returned watch is dropped.
    ///
    /// The watch reads the lock once per change and about every 30 s. If the store sends change
    /// notifications, as SQLite and the in-memory store do, changes are seen immediately.
    /// [`LeaderWatch::changed`] reports errors such as an invalid name.
    ///
    /// # Examples
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// # let client = leasehold::Leasehold::memory();
    /// let mut leader = client.election("indexer").watch();
    /// assert!(leader.changed().await?.is_none());
    /// let term = client.election("indexer").note("10.0.0.7:80").campaign().await?;
    /// let holder = leader.changed().await?.expect("there is a leader");
    /// assert_eq!((holder.token, holder.note.text()), (term.token(), Some("10.0.0.7:80")));
    /// # term.resign().await });
    /// ```
    #[must_use = "dropping the watch stops it"]
    pub fn watch(&self) -> LeaderWatch {
        LeaderWatch::start(self.client.clone(), self.name.clone())
    }
}

async fn call<V>(work: impl AsyncFnOnce(Term) -> V, term: Term) -> V {
    work(term).await
}

/// Resigns after the work has finished. A failure is only logged, so the work's result is kept.
pub(crate) async fn resign_after_work(term: Term) {
    let name = term.name().clone();
    let token = term.token();
    if let Err(error) = term.resign().await {
        tracing::warn!(
            target: "leasehold::election",
            %name, %token, %error, "the work is done, but resigning failed"
        );
    }
}

/// The return type of a leader's closure, which decides whether to campaign again.
///
/// `()` always campaigns again. [`ControlFlow`] campaigns again on `Continue`; on `Break`, [`Election::lead`]
/// returns the contained value. A [`Result`] stops with its error, and otherwise does as its value does.
pub trait AfterTerm {
    /// The value that [`Election::lead`] returns.
    type Stop;

    /// Returns the value to stop with, or `None` to campaign again.
    fn stop(self) -> Option<Self::Stop>;
}

impl AfterTerm for () {
    type Stop = Infallible;

    fn stop(self) -> Option<Infallible> {
        None
    }
}

impl<B> AfterTerm for ControlFlow<B> {
    type Stop = B;

    fn stop(self) -> Option<B> {
        self.break_value()
    }
}

impl<V: AfterTerm, E> AfterTerm for Result<V, E> {
    type Stop = Result<V::Stop, E>;

    fn stop(self) -> Option<Self::Stop> {
        self.map(V::stop).transpose()
    }
}
