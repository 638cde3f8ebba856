//! How the locks of third-party clients appear in a snapshot.

use std::time::Duration;

use crate::{ClaimId, Entry, LockMode, Note, Owner};

/// Returns the owner of a third-party lock. `tag` is whatever the store knows to identify it.
pub fn foreign_owner(tag: String) -> Owner {
    Owner {
        host: "another client".to_owned(),
        user: "unknown".to_owned(),
        pid: 0,
        program: "foreign".to_owned(),
        tag,
    }
}

/// Returns the entry of an exclusive third-party lock of unknown age. It has no token, which is how readers
/// recognise it.
pub fn foreign_entry(id: ClaimId, tag: String, note: &str, left: Duration) -> Entry {
    Entry {
        id,
        owner: foreign_owner(tag),
        lock_mode: LockMode::EXCLUSIVE,
        upgrade_to: None,
        mode_sequence: 0,
        note: Note::parse(note).unwrap_or_default(),
        token: None,
        tenure: 0,
        age: Duration::ZERO,
        renewed: Duration::ZERO,
        renewals: 0,
        left,
        ttl: left,
    }
}
