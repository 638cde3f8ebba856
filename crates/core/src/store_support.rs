//! Code that several of Leasehold's own stores share.
//!
//! This module is internal to the Leasehold workspace. It is public only because the stores are separate
//! crates, and it may change in any release.

mod claims;
mod default_file;
mod dial;
pub mod durations;
mod failure;
mod foreign;
mod hash;
pub mod identity;
mod leftovers;
mod listings;
mod names;
mod network;
mod patience;
pub mod retention;
pub mod row_limits;
pub mod shell;
pub mod stages;
pub mod text_file;
mod tls;
mod unbatched;

pub use crate::define_failure;
pub use crate::error::ServerFull;
pub use crate::store::trial_marker;
pub use crate::url::check_unix_socket;
pub use crate::url::files::{MemoryFile, RotatedFile, read_file};
pub use crate::url::secret::{Login, MAX_SECRET_BYTES, fetched_secret, load_secret, read_secret};
pub use claims::{batch_result, check_distinct_names, claim_status, encode_cooldown, queue_claim_status};
pub use default_file::{Lookup, PROCESS_VARIABLES, absolute_variable, default_database};
pub use dial::connect_promptly;
pub use failure::never_connected;
pub use foreign::{foreign_entry, foreign_owner};
pub use hash::stable_hash;
pub use leftovers::{may_remain, minutes_and_seconds};
pub use listings::Listings;
pub use names::{PAGE_SIZE, cursor_at, escape, hex_id, is_listed, name_at, unescape_name};
pub use network::{causes, is_network_outage};
pub use patience::{Patience, within};
#[cfg(feature = "tls")]
pub use tls::{Loaded, TlsClient, crypto_provider, explain_tls, speaks_tls, to_pem};
pub use tls::{SystemCas, TlsOptions, Verify, client_identity};
pub use unbatched::{claim_each, release_each};
