//! Lets the acquire of a run with a key look for the key's marker, which saves round trips.

use std::ops::ControlFlow;
use std::sync::Arc;

use leasehold_core::{Error, Marker, Result, Token};

use super::attempt::{Attempt, Runner};
use crate::client::Leasehold;
use crate::config::OnceAfter;
use crate::engine::shared::marker_check::{Finding, MarkerCheck};
use crate::jobs::decide::next::Next;
use crate::jobs::facts::read::Facts;
use crate::jobs::outcome::Refusal;
use crate::jobs::policy::Role;
use crate::jobs::settings::Recording;
use crate::lease::Lease;
use crate::lease::acquire::revalidate;
use crate::markers::SlotMarker;
use crate::primitives::mutex::Lock;

impl Attempt {
    /// Returns whether the run reads and writes nothing but its lock and its marker, as an idempotent call does.
    pub(super) fn needs_only_its_marker(&self) -> bool {
        let settings = &self.settings;
        self.has_one_marker()
            && !self.reads_pauses
            && settings.recovery.is_none()
            && settings.recording == Recording::Off
            && settings.policy.role == Role::Caller
    }

    fn has_one_marker(&self) -> bool {
        self.slot().is_some_and(|slot| slot.constant_key().is_some())
            && self.settings.marks_after(OnceAfter::Success)
            && self.enclosed.is_none()
            && self.target.trigger.is_none()
            && self.names().count() == 1
    }

    /// Returns the run's lock, whose acquire now fails once it finds the marker of the run's key. Returns `None` if the run
    /// has no such marker.
    #[must_use]
    pub fn checking_lock(&self, client: &Leasehold, lock: &Lock) -> Option<Lock> {
        if !self.has_one_marker() || lock.scope.is_some() {
            return None;
        }
        // It has as many digits as the real one.
        let token = Token::new(client.clock().wall_micros().max(1))?;
        let runner = Runner { owner: client.owner(), token, retry_for: Default::default() };
        let planned = self.slot_marker(client, runner, None).ok()?.and_then(SlotMarker::into_only_marker)?;
        let mut lock = lock.clone();
        lock.marker_check = Some(Arc::new(MarkerCheck::new(planned)));
        Some(lock)
    }

    /// Returns whether the last acquire of a [checking lock](Self::checking_lock) has failed because it found the marker.
    #[must_use]
    pub fn has_found_marker(lock: &Lock) -> bool {
        matches!(finding(lock), Some(Finding::Marked(_)))
    }

    /// Decides on what the acquire of a [checking lock](Self::checking_lock) has read of the marker.
    pub(super) fn decide_on(&self, client: &Leasehold, marker: Option<&Marker>) -> Option<Refusal> {
        let now = client.clock().wall_micros();
        let marker = self.slot()?.find(marker.map(std::slice::from_ref).unwrap_or_default(), now).cloned();
        let facts = Facts { marker: self.weigh(marker), ..Facts::default() };
        self.state().observations.update(&facts, &self.settings, client.clock().now());
        if let Next::Skip(refusal) = self.decide(client, &facts) { Some(refusal) } else { None }
    }

    /// Watches, claims and confirms in one request. Returns `None` if the run must take those stages one by one.
    pub(super) async fn begin_at_once(
        &self,
        client: &Leasehold,
        lock: &Lock,
    ) -> Result<Option<ControlFlow<Refusal, Lease>>> {
        let is_possible = client.client.has_combined_requests() && self.needs_only_its_marker();
        let Some(lock) = is_possible.then(|| self.checking_lock(client, lock)).flatten() else {
            return Ok(None);
        };
        let lease = match lock.try_acquire().await {
            Err(Error::TimedOut { .. }) => None,
            lease => lease?,
        };
        match (lease, finding(&lock)) {
            (Some(lease), Some(Finding::Unmarked(token)))
                if lease.token() == token && revalidate(&[&lease]).await.is_ok() =>
            {
                Ok(Some(
                    self.decide_on(client, None).map_or(ControlFlow::Continue(lease), ControlFlow::Break),
                ))
            }
            (None, Some(Finding::Marked(marker))) => {
                Ok(self.decide_on(client, Some(&marker)).map(ControlFlow::Break))
            }
            (lease, _) => {
                // A repeated claim was granted without the check.
                drop(lease.map(Lease::unused));
                Ok(None)
            }
        }
    }
}

/// Returns what the acquire of a [checking lock](Attempt::checking_lock) has found.
pub(super) fn finding(lock: &Lock) -> Option<Finding> {
    lock.marker_check.as_ref()?.take()
}
