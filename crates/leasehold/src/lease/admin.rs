//! Administrative operations on other clients' locks: breaking a lease and ending a cooldown.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use leasehold_core::{
    Error, Holder, LockName, Note, Op, Owner, ReleaseMode, Result, Store, Token, Unsupported,
};

use crate::client::Leasehold;
use crate::engine::ops::breaks;
use crate::engine::options::parse_note;
use crate::lease::break_marker::{self, REPLACE_NOTE};
use crate::lease::stopping::BREAK_NOTE;
use crate::lease::ticket::LeaseTicket;

/// A lease that has been broken.
#[derive(Debug)]
pub struct Broken {
    /// Its holder.
    pub holder: Holder,
    /// Whether the break is in the lock's history.
    pub recorded: Result<()>,
}

/// Like [`Leasehold::break_lease_with_cooldown`], on behalf of `by`.
pub async fn break_lease(
    client: &Leasehold,
    name: &str,
    token: Token,
    cooldown: Duration,
    note: &str,
    by: &Owner,
) -> Result<Option<Broken>> {
    let note = parse_note(note)?;
    let mode = if cooldown.is_zero() {
        ReleaseMode::Open
    } else {
        ReleaseMode::Closed { lasting: cooldown, note: note.clone() }
    };
    break_as(client, name, token, mode, &note, by).await
}

/// Like [`break_lease`], with a [cooldown](super::stopping) that the holder ends once its work has stopped. Only the history
/// gets `note`.
pub async fn break_until_stopped(
    client: &Leasehold,
    name: &str,
    token: Token,
    cooldown: Duration,
    note: &str,
    by: &Owner,
) -> Result<Option<Broken>> {
    let mode = ReleaseMode::Closed { lasting: cooldown, note: parse_note(BREAK_NOTE)? };
    break_as(client, name, token, mode, &parse_note(note)?, by).await
}

async fn break_as(
    client: &Leasehold,
    name: &str,
    token: Token,
    mode: ReleaseMode,
    note: &Note,
    by: &Owner,
) -> Result<Option<Broken>> {
    let snapshot = client.inspect(name).await?;
    let entry = snapshot.holders.iter().find(|holder| holder.token == Some(token));
    let found =
        entry.and_then(|entry| LeaseTicket::of(&snapshot.name, entry).zip(Holder::of(entry, client.owner())));
    let Some((LeaseTicket { claim, .. }, holder)) = found else { return Ok(None) };
    // The holder of an expired lease is dead, and the break only speeds up the takeover.
    if note.text() != Some(REPLACE_NOTE) && entry.is_some_and(|entry| !entry.has_expired()) {
        break_marker::store(client, &LockName::parse(name)?, token, by).await?;
    }
    match client.client.release_by_id(claim.name, claim.id, claim.ttl, mode).await {
        Err(Error::Lost(_)) => return Ok(None),
        released => released?,
    }
    let record = breaks::record(snapshot.name, &holder, by, note.text(), client.clock());
    let write = async move |store: Arc<dyn Store>| {
        store.ledger().ok_or_else(|| Unsupported::here("history records"))?.record(&record).await.map(drop)
    };
    let recorded =
        client.client.request(Op::Ledger, None, |store| async move { write(store).await }.boxed()).await;
    Ok(Some(Broken { holder, recorded }))
}

/// Removes the lease with `token` if it has expired, for its holder. Kubernetes would keep it, and delay the next holder.
pub async fn remove_expired(client: &Leasehold, name: &str, token: Token) -> Result<()> {
    let snapshot = client.inspect(name).await?;
    let entry = snapshot.holders.iter().find(|holder| holder.token == Some(token) && holder.has_expired());
    let Some(entry) = entry else { return Ok(()) };
    match client.client.release_by_id(snapshot.name.clone(), entry.id, entry.ttl, ReleaseMode::Open).await {
        Err(Error::Lost(_)) => Ok(()),
        released => released,
    }
}

impl Leasehold {
    /// Forcibly ends the lease on `name` that has `token`. Returns its holder, or `None` if there is no such
    /// lease.
    ///
    /// The holder finds out at its next renewal. Until then it may run concurrently with the next holder, and
    /// only their fencing tokens distinguish them. The break is written to the lock's history, if the store allows that,
    /// and the holder then gets [`LostReason::Broken`](crate::LostReason::Broken). The
    /// [standbys](crate::Job::standby) of a job do not take over a run that was broken.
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
        let broken = break_lease(self, name.as_ref(), token, cooldown, note, self.owner()).await?;
        Ok(broken.map(|broken| broken.holder))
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
        let target = Some(name.clone());
        let by = by.clone();
        self.client
            .request(Op::Release, target, |store| async move { store.end_cooldown(&name, &by).await }.boxed())
            .await
    }
}
