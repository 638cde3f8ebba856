//! Turns the key of an idempotent call into a lock's name, and its fingerprint into a hash.

use leasehold_core::{Code, ConfigError, LockName};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// Separates the readable start of a key from its hash.
const HASH_MARK: &str = "@sha256=";
/// The most bytes of a key that are kept before its hash.
const MAX_START_BYTES: usize = 100;

/// Returns the name of a key's lock, without its namespace.
///
/// A plain name stands for itself. Any other key becomes its plain start and its hash, so that every store and front end
/// accepts the name, and patterns such as `charge:*` still match it.
pub fn lock_name(key: &str) -> Result<LockName, ConfigError> {
    if key.is_empty() {
        return Err(ConfigError::new("the idempotency key is empty")
            .code(Code::VALUE)
            .help("use what identifies the request, such as charge:10017"));
    }
    // A key that looks like the name of another key must not get that key's result.
    if let Some(name) = LockName::parse_plain(key).ok().filter(|_| !key.contains(HASH_MARK)) {
        return Ok(name);
    }
    let hash = hex::encode(Sha256::digest(key));
    let with_start = |start: &str| LockName::parse_plain(&format!("{start}{HASH_MARK}{hash}"));
    let mut starts = (1..=MAX_START_BYTES).rev().filter_map(|length| key.get(..length));
    let name = starts.find_map(|start| with_start(start).ok()).map_or_else(|| with_start("key"), Ok);
    name.map_err(|error| ConfigError::new(error.to_string()).code(Code::BUG))
}

/// The hash of what identifies a request's content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint(String);

impl Fingerprint {
    /// Hashes the content with the lock's name, so that the store does not show which keys had equal requests.
    #[must_use]
    pub fn new(name: &str, content: &[u8]) -> Self {
        Self(hex::encode(Sha256::new().chain_update(name).chain_update([0]).chain_update(content).finalize()))
    }

    /// Returns its first 64 bits.
    #[must_use]
    pub fn shortened(mut self) -> String {
        self.0.truncate(16);
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(key: &str) -> String {
        lock_name(key).unwrap().to_string()
    }

    /// These names are stored, so they must never change.
    #[test]
    fn key_that_is_not_a_plain_name_keeps_its_start_and_is_hashed() {
        assert_eq!(name("charge:10017"), "charge:10017");
        assert_eq!(
            name("charge:a b"),
            "charge:a@sha256=11fe685dad4b990b2716b1e06b0721bb9c8a2aba879314efb1c5e62ea448676e"
        );
        assert_eq!(name("é"), "key@sha256=4a99557e4033c3539de2eb65472017cad5f9557f7a0625a09f1c3f6e2ba69c4c");
        assert!(name("lh:pauses").starts_with("lh@sha256="));
        assert_eq!(name(&"x".repeat(1 << 20)).len(), 172);
    }

    #[test]
    fn name_of_one_key_is_not_the_same_key() {
        assert_ne!(name(&name("a b")), name("a b"));
    }

    #[test]
    fn hash_of_a_fingerprint_is_stable() {
        assert_eq!(
            Fingerprint::new("k", b"10").0,
            "992c346d6ad47f5a6220ce6d662de5ecbd1496b34aebf86e912ffd1ca6b175a8"
        );
    }
}
