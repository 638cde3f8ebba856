//! Lists lock names by scanning keys.

use std::collections::BTreeSet;

use leasehold_core::LockName;
use leasehold_core::store_support::{PAGE_SIZE, is_listed};

use super::Context;
use crate::conn::commands::scan;
use crate::error::Result;
use crate::schema::keys::{escape_glob, plain_key_of};

/// The `COUNT` hint for `SCAN`.
const SCAN_COUNT: usize = 1000;

impl Context {
    /// Returns one page of names. Redis has no key index, so this scans the whole database.
    pub(crate) async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        let wanted = |plain: &str| {
            let name = LockName::parse(plain.strip_prefix(self.prefix())?).ok()?;
            is_listed(&name, prefix, after).then_some(name)
        };
        let (mut held, mut waited) = (BTreeSet::new(), BTreeSet::new());
        // One pass finds both held and waited-for locks, because a queue's index key contains the plain key.
        let pattern = format!("*{}{}*", escape_glob(self.prefix()), escape_glob(prefix));
        self.scan_all(&pattern, |key| {
            if key.starts_with("lh:{") {
                // A lock without a holder may still have waiters.
                waited.extend(plain_key_of(key).and_then(wanted));
            } else if !key.starts_with("leasehold:") {
                held.extend(wanted(key));
            }
        })
        .await?;
        let mut names: Vec<LockName> = Vec::new();
        for name in held.union(&waited) {
            if names.len() == PAGE_SIZE {
                break;
            }
            if held.contains(name) || self.is_in_use(name).await? {
                names.push(name.clone());
            }
        }
        Ok(names)
    }

    async fn is_in_use(&self, name: &LockName) -> Result<bool> {
        let Ok(keys) = self.keys(name) else { return Ok(false) };
        let snapshot = self.read_state(name, &keys).await?.snapshot(name);
        Ok(!snapshot.holders.is_empty() || !snapshot.waiters.is_empty() || snapshot.closed.is_some())
    }

    async fn scan_all(&self, pattern: &str, mut each: impl FnMut(&str)) -> Result<()> {
        for node in self.router.all().await? {
            let mut cursor = "0".to_owned();
            loop {
                let (next, keys) = scan(&node, &cursor, pattern, SCAN_COUNT).await?;
                keys.iter().for_each(|key| each(key));
                if next == "0" {
                    break;
                }
                cursor = next;
            }
        }
        Ok(())
    }
}
