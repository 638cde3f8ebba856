//! Refuses a lock name that repeats the store's key prefix, as a Redis key that was copied from older code does.

use leasehold_core::{ConfigError, LockName};

use crate::mistakes::Mistake;

#[derive(Debug)]
pub(crate) struct KeyPrefix(&'static str);

impl KeyPrefix {
    pub(crate) fn new(prefix: &'static str) -> Self {
        Self(prefix)
    }

    pub(crate) fn check(&self, name: &LockName) -> Result<(), ConfigError> {
        let Some(rest) = name.as_str().strip_prefix(self.0) else { return Ok(()) };
        Err(Mistake::DoubledPrefix.refusal(&[("name", name.as_str()), ("prefix", self.0), ("rest", rest)]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_with_the_prefix_is_refused() {
        let check = |name| KeyPrefix::new("lock:").check(&LockName::parse(name).unwrap());
        assert_eq!(check("lock:a").unwrap_err().code, Mistake::DoubledPrefix.code());
        assert_eq!(check("locker:a"), Ok(()));
    }
}
