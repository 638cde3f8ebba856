//! Leasehold's core types, admission rule and store trait.
//!
//! This is the only Leasehold crate that a store implementation needs. To use locks, depend on the
//! `leasehold` crate, which re-exports the types in its signatures.
//!
//! | topic | see |
//! |---|---|
//! | the numbered contract that a store must meet | [`Store`] |
//! | when a claim is admitted | [`admit`] |
//! | the queue state machine, without I/O | [`Queue`] |
//! | which clock is used for what | [`Clock`] |
//! | errors | [`Error`] |
//!
//! # What this crate does not do
//!
//! It never waits for a lock, renews a lease or starts a thread: the engine in `leasehold` does that. It
//! depends on no database client.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod backoff;
mod busy;
mod calls;
mod capability;
mod claim;
mod clock;
mod code;
mod cohort;
mod counter;
mod doctor;
mod doubt;
mod error;

pub mod fault;
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod fuzz;
mod ledger;
mod line;
mod lost;
mod memory;
mod name;
mod process;
pub mod quorum;
mod round_trip;
mod rule;
mod share;
mod standing;
mod store;
mod timetable;
mod token;
mod url;
mod validity;
pub mod words;

pub use backoff::Backoff;
pub use busy::{Busy, Holder};
pub use calls::{Notification, NotificationCounts, Subscription, WaiterRegistry, WaiterTag};
pub use capability::{Capabilities, Expiry, Fencing, LockModeSupport, Queueing, Reach, TokenSource, Wake};
pub use claim::{Claim, ClaimId, LockDelay, Note, NoteError, Owner, QueuePolicy};
pub use clock::{BootTime, Clock, ServerTime};
pub use code::Code;
pub use cohort::{Cohort, MAX_HANDOFF_TIME};
pub use counter::{Counter, Counters};
pub use doctor::{Check, Doctor, Health};
pub use doubt::SuspectedLoss;
pub use error::{ConfigError, Effect, Error, Op, Result, StoreError, StoreErrorKind, Unsupported};
pub use ledger::{Ledger, MAX_DURATION, Marker, MarkerKind, MarkerOutcome, Record, RecordId, RecordKind};
pub use line::{
    BatchState, Held, LONG_WAIT, Moment, Queue, QueueEntry, Readiness, Rejection, SHORT_GRANT,
    StoredCooldown, TOMBSTONE_TTL, Tombstones, WAITER_TTL, Watch,
};
pub use lost::{Lost, LostReason};
pub use memory::MemoryStore;
pub use name::{LockName, NameError};
pub use process::Process;
pub use round_trip::RoundTrip;
pub use rule::{Verdict, admit};
pub use share::{LockMode, LockModeError};
pub use standing::{
    BatchResult, ClaimStatus, Cooldown, Entry, Grant, Release, ReleaseMode, Renew, Renewal, Snapshot, State,
    Tenure,
};
pub use store::Store;
pub use timetable::StopDeadlines;
pub use token::{Cursor, Token};
pub use url::{Endpoint, Scheme, Secret, StoreUrl, UrlError};
pub use validity::{margin, valid_until};

// Released names. They are not deprecated, because users build with `-D warnings`.
#[doc(hidden)]
pub use self::{
    BatchResult as Together, BatchState as Joint, ClaimStatus as Standing, Cooldown as Closure,
    LockDelay as Aftermath, LockMode as Share, LockModeError as ShareError, LockModeSupport as Shares,
    MAX_DURATION as MOST_LASTING, MAX_HANDOFF_TIME as HAND_ON_FOR, Marker as Mark, MarkerKind as MarkKind,
    MarkerOutcome as MarkOutcome, Notification as Word, NotificationCounts as Told, Queue as Line,
    QueueEntry as Member, QueuePolicy as Turn, Readiness as Ruling, Rejection as Overruled,
    ReleaseMode as Leave, StopDeadlines as Timetable, StoredCooldown as Shut, Subscription as Listening,
    SuspectedLoss as Doubt, TOMBSTONE_TTL as TOMBSTONE_LIFE, TokenSource as Minting,
    WAITER_TTL as PLACE_LIFE, WaiterRegistry as Waits, WaiterTag as Called,
};
