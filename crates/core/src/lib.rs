//! Leasehold's core types, admission rule and store trait.
//!
//! This is the only Leasehold crate that a store implementation needs. To use locks, depend on the
//! `leasehold` crate, which re-exports the types in its signatures.
//!
//! | topic | see |
//! |---|---|
//! | the numbered contract that a store must meet | [`Store`] |
//! | when a claim is admitted | [`admit`] |
//! | the queue state machine, without I/O | [`Line`] |
//! | which clock is used for what | [`Clock`] |
//! | errors | [`Error`] |
//!
//! # What this crate does not do
//!
//! It never waits for a lock, renews a lease or starts a thread: the engine in `leasehold` does that. It
//! depends on no database client.
#![cfg_attr(docsrs, feature(doc_cfg))]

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
mod ledger;
mod line;
mod lost;
mod memory;
mod name;
mod process;
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod properties;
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

pub use busy::{Busy, Holder};
pub use calls::{Called, Listening, Told, Waits, Word};
pub use capability::{Capabilities, Expiry, Fencing, Minting, Queueing, Reach, Shares, Wake};
pub use claim::{Aftermath, Claim, ClaimId, Note, NoteError, Owner, Turn};
pub use clock::{BootTime, Clock, ServerTime};
pub use code::Code;
pub use cohort::{Cohort, HAND_ON_FOR};
pub use counter::{Counter, Counters};
pub use doctor::{Check, Doctor, Health};
pub use doubt::Doubt;
pub use error::{ConfigError, Effect, Error, Op, Result, StoreError, StoreErrorKind, Unsupported};
pub use ledger::{Ledger, MOST_LASTING, Mark, MarkKind, MarkOutcome, Record, RecordId, RecordKind};
pub use line::{
    Held, Joint, LONG_WAIT, Line, Member, Moment, Overruled, PLACE_LIFE, Ruling, SHORT_GRANT, Shut,
    TOMBSTONE_LIFE, Tombstones, Watch,
};
pub use lost::{Lost, LostReason};
pub use memory::MemoryStore;
pub use name::{LockName, NameError};
pub use process::Process;
pub use round_trip::RoundTrip;
pub use rule::{Verdict, admit};
pub use share::{Share, ShareError};
pub use standing::{
    Closure, Entry, Grant, Leave, Release, Renew, Renewal, Snapshot, Standing, State, Tenure, Together,
};
pub use store::Store;
pub use timetable::Timetable;
pub use token::{Cursor, Token};
pub use url::{Endpoint, Scheme, Secret, StoreUrl, UrlError};
pub use validity::{margin, valid_until};
