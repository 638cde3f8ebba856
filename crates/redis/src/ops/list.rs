//! Lists lock names by scanning keys.

use std::collections::BTreeSet;

use leasehold_core::LockName;

use super::Context;
use crate::conn::commands::scan;
use crate::error::Result;
use crate::schema::keys::{literal, plain_of};

/// The maximum number of names per page.
const PAGE: usize = 1000;
/// The `COUNT` hint for `SCAN`.
const COUNT: usize = 1000;

impl Context {
    /// Returns one page of names. Redis has no key index, so this scans the whole database.
    pub(crate) async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        let wanted = |plain: &str| {
            let name = LockName::parse(plain.strip_prefix(self.prefix())?).ok()?;
            let later = after.is_none_or(|after| name > *after);
            (later && name.as_str().starts_with(prefix)).then_some(name)
        };
        let (mut held, mut waited) = (BTreeSet::new(), BTreeSet::new());
        // One pass finds both held and waited-for locks, because a queue's index key contains the plain key.
        let pattern = format!("*{}{}*", literal(self.prefix()), literal(prefix));
        self.scan_all(&pattern, |key| {
            if key.starts_with("lh:{") {
                // A lock without a holder may still have waiters.
                waited.extend(plain_of(key).and_then(wanted));
            } else if !key.starts_with("leasehold:") {
                held.extend(wanted(key));
            }
        })
        .await?;
        let mut names: Vec<LockName> = Vec::new();
        for name in held.union(&waited) {
            if names.len() == PAGE {
                break;
            }
            if held.contains(name) || self.is_anything(name).await? {
                names.push(name.clone());
            }
        }
        Ok(names)
    }

    async fn is_anything(&self, name: &LockName) -> Result<bool> {
        let Ok(keys) = self.keys(name) else { return Ok(false) };
        let snapshot = self.look(name, &keys).await?.snapshot(name);
        Ok(!snapshot.holders.is_empty() || !snapshot.waiters.is_empty() || snapshot.closed.is_some())
    }

    async fn scan_all(&self, pattern: &str, mut each: impl FnMut(&str)) -> Result<()> {
        for node in self.servers.all().await? {
            let mut cursor = "0".to_owned();
            loop {
                let (next, keys) = scan(&node, &cursor, pattern, COUNT).await?;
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
