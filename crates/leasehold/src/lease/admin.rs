//! Administrative operations on other clients' locks: breaking a lease and ending a cooldown.

use std::rc::Rc;
use std::time::Duration;

use futures_util::FutureExt;
use leasehold_core::{Holder, LockName, Op, Owner, Release, ReleaseMode, Result, Token};

use crate::client::Leasehold;
use crate::engine::options::parse_note;
use crate::engine::{Engine, release};
use crate::lease::ticket::LeaseTicket;

impl Leasehold {
    /// Forcibly ends the lease on `name` that has `token`. Returns its holder, or `None` if there is no such
    /// lease.
    ///
    /// The holder finds out at its next renewal. Until then it may run concurrently with the next holder, and
    /// only their fencing tokens distinguish them.
    ///
    /// # Errors
    ///
    /// Returns an error if the name is invalid or the store request fails.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lease may have been ended.
    pub async fn break_lease(&self, name: impl AsRef<str>, token: Token) -> Result<Option<Holder>> {
        self.break_lease_with_cooldown(name, token, Duration::ZERO, "").await
    }

    /// Like [`break_lease`](Self::break_lease), but atomically starts a cooldown, so that the holder has time
    /// to stop before the next one starts.
    ///
    /// The cooldown carries `note` and is attributed to the holder: pass that owner to
    /// [`end_cooldown`](Self::end_cooldown). A third-party client's lock may end without a cooldown.
    ///
    /// # Errors
    ///
    /// Returns an error if the name or note is invalid, or the store request fails.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lease may have been ended.
    pub async fn break_lease_with_cooldown(
        &self,
        name: impl AsRef<str>,
        token: Token,
        cooldown: Duration,
        note: &str,
    ) -> Result<Option<Holder>> {
        let note = parse_note(note)?;
        let mode = if cooldown.is_zero() {
            ReleaseMode::Open
        } else {
            ReleaseMode::Closed { lasting: cooldown, note }
        };
        let snapshot = self.inspect(name).await?;
        let Some(entry) = snapshot.holders.iter().find(|holder| holder.token == Some(token)) else {
            return Ok(None);
        };
        let Some(ticket) = LeaseTicket::of(&snapshot.name, entry) else { return Ok(None) };
        let end = move |engine: Rc<Engine>| {
            async move {
                let expires = engine.clock.now().after(ticket.claim.ttl);
                let released = release::start(&engine, &ticket.claim, mode, expires);
                released.await.unwrap_or_else(|_| Err(release::client_closed()))
            }
            .boxed_local()
        };
        let ended = self.client.on_engine(end).await??;
        let holder = Holder::of(entry, self.owner());
        Ok(holder.filter(|_| ended.release == Release::Released || ended.repeated))
    }

    /// Ends a lock's cooldown early if `by` started it, and returns whether a cooldown ended.
    ///
    /// Pass the [`Cooldown::by`](crate::Cooldown::by) from [`inspect`](Self::inspect), so that a newer cooldown
    /// from another owner stays in place. Holders and waiters are not affected.
    ///
    /// # Errors
    ///
    /// Returns an error if the name is invalid, the store request fails, or the store does not support this
    /// operation.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the cooldown may have ended.
    pub async fn end_cooldown(&self, name: impl AsRef<str>, by: &Owner) -> Result<bool> {
        let name = LockName::parse(name.as_ref())?.within(&self.namespace)?;
        let (target, by) = (Some(name.clone()), by.clone());
        self.client
            .request(Op::Release, target, |store| async move { store.end_cooldown(&name, &by).await }.boxed())
            .await
    }
}
