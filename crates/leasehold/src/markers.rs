//! Reads, writes and deletes the markers that record completed run-once jobs.
//!
//! The public items are shared with the `leasehold` command. They are not part of the stable API.

mod crontab;
mod ops;
mod slot;
mod spec;

use std::time::Duration;

use leasehold_core::{Code, Error, LockName, Lost, Marker, Op, Result, StoreError, StoreErrorKind, fault};
use serde_json::Value;

pub use crontab::first_skipped_firing;
pub use ops::{Written, eviction_warning, forget, withdraw, write};
pub use slot::{PeriodSlot, SlotMarker, is_alias};
pub use spec::OnceSpec;

use crate::client::Leasehold;
use crate::config::OnceAfter;
use crate::lease::Lease;

/// One period of a run-once job, with the settings needed to read and write its marker.
#[derive(Debug)]
pub(crate) struct Slot {
    pub(crate) client: Leasehold,
    /// Includes the namespace.
    pub(crate) name: LockName,
    pub(crate) slot: PeriodSlot,
    pub(crate) keep: Duration,
    pub(crate) after: OnceAfter,
}

impl Slot {
    /// Returns this period's marker, if it exists.
    pub(crate) async fn read_marker(&self) -> Result<Option<Marker>> {
        let markers = self.client.read_ledger(ops::List(self.name.clone())).await?;
        let now = self.client.clock().wall_micros();
        let found = self.slot.find(&markers, now).filter(|_| !fault!("once_looks_away"));
        if let Some(warning) = found.and_then(|marker| self.slot.offset_warning(marker, now)) {
            tracing::warn!(name = %self.name, "{warning}; set the time zone with Once::tz");
        }
        Ok(found.cloned())
    }

    /// Deletes the marker and returns whether it existed.
    pub(crate) async fn forget(&self) -> Result<bool> {
        forget(&self.client, &self.name, &self.slot).await
    }

    /// Writes the marker, retrying while the lease is valid. Returns the existing marker if another run wrote
    /// one first.
    pub(crate) async fn write_marker(
        &self,
        lease: &Lease,
        remembered: Option<String>,
    ) -> Result<Option<Marker>> {
        let Self { client, name, slot, keep, after: _ } = self;
        let token = lease.check().map_err(|lost| self.write_error(None, Some(lost)))?;
        let marker = slot.marker(name.clone(), client.owner().id(), token, *keep, remembered);
        let mut lost = None;
        let while_held = |_: &Error| {
            lost = lease.check().err();
            lost.is_none()
        };
        let written = write(client, &marker, while_held).await;
        match written.map_err(|error| self.write_error(Some(error), lost))? {
            Written::Already(existing) => return Ok(Some(*existing)),
            Written::Made => {}
            Written::WithoutAlias(error) => {
                tracing::warn!(%name, %error, "marked as done, but an older version may do the work again");
            }
        }
        Ok(None)
    }

    /// Logs a warning if the store may evict the marker.
    pub(crate) async fn warn_of_eviction(&self) {
        if tracing::enabled!(tracing::Level::WARN)
            && let Some(warning) = eviction_warning(&self.client, "marker").await
        {
            tracing::warn!(name = %self.name, "{warning}");
        }
    }

    /// Builds the error for a job that finished here after another client had already marked it as done.
    pub(crate) fn ran_twice_error(&self, marker: &Marker) -> Error {
        let message =
            format!("the work is done, but {} had already marked it as done, so it ran twice", marker.by);
        StoreError::new(StoreErrorKind::Unavailable, Op::Ledger, self.client.store())
            .about(&self.name)
            .saying(message)
            .code(Code::LOST)
            .help(
                "check for duplicate effects; a resource that checks fencing tokens would have \
                     rejected one of the runs",
            )
            .into()
    }

    /// Builds the error for a marker write that failed or has an unknown outcome.
    fn write_error(&self, failed: Option<Error>, lost: Option<Lost>) -> Error {
        let (what, help) = match self.after {
            OnceAfter::Success => (
                "the work is done, but could not be marked as done, so it may run again",
                "check whether the work took effect before running it again",
            ),
            OnceAfter::Start => (
                "the work was not started: it could not be marked as started",
                "try again; if the work is then reported as done by this client, call Once::forget",
            ),
        };
        let code = lost.as_ref().map(|_| Code::LOST).or(failed.as_ref().map(Error::code));
        let unknown = failed.as_ref().is_some_and(Error::outcome_unknown);
        // The lost lease comes first because it ended the retries. The store error explains why they failed.
        let why: Vec<String> =
            lost.iter().map(ToString::to_string).chain(failed.iter().map(ToString::to_string)).collect();
        let error = StoreError::new(StoreErrorKind::Unavailable, Op::Ledger, self.client.store())
            .about(&self.name)
            .saying(format!("{what}: {}", why.join(": ")))
            .code(code.unwrap_or(Code::UNREACHABLE))
            .help(help);
        let error = if unknown { error.unknown() } else { error };
        match failed {
            Some(failed) => error.because(failed).into(),
            None => error.into(),
        }
    }
}

/// Extracts the remembered result from a marker's text.
pub(crate) fn remembered(text: &str) -> Option<String> {
    let text: Value = serde_json::from_str(text).ok()?;
    text["remembered"].as_str().map(str::to_owned)
}
