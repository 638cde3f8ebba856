//! Warns about a lock name that repeats the store's key prefix, as a Redis key that was copied from older code does.

use std::sync::atomic::{AtomicBool, Ordering};

use leasehold_core::{ConfigError, LockName};

use crate::mistakes::{Mistake, Situation};

#[derive(Debug)]
pub(crate) struct KeyPrefix {
    prefix: &'static str,
    has_warned: AtomicBool,
}

impl KeyPrefix {
    pub(crate) fn new(prefix: &'static str) -> Self {
        Self { prefix, has_warned: AtomicBool::new(false) }
    }

    /// Warns at most once. For a strict client, it fails every time.
    pub(crate) fn check(&self, name: &LockName, is_strict: bool) -> Result<(), ConfigError> {
        let Some(rest) = name.as_str().strip_prefix(self.prefix) else { return Ok(()) };
        let details = [("name", name.as_str()), ("prefix", self.prefix), ("rest", rest)];
        Mistake::DoubledPrefix.refuse(Situation::before_work(is_strict), &details)?;
        if !self.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!("{}", Mistake::DoubledPrefix.text(&details));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_strict_client_refuses_only_a_name_with_the_prefix() {
        let prefix = KeyPrefix::new("lock:");
        let check = |name, is_strict| prefix.check(&LockName::parse(name).unwrap(), is_strict);
        assert_eq!(check("lock:a", false), Ok(()));
        assert_eq!(check("lock:a", true).unwrap_err().code, Mistake::DoubledPrefix.code());
        assert_eq!(check("locker:a", true), Ok(()));
    }
}
