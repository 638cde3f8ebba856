//! Remembers which locks recently needed more than the fast path, so that they are not tried on it first.

use std::sync::atomic::{AtomicBool, Ordering};

use leasehold_core::LockName;

use crate::schema::keys::checksum;

const FLAGS: usize = 1024;

/// An approximate set of names: those with the same hash share a flag. A wrong answer costs a round trip, or a place in
/// a batch.
#[derive(Debug)]
pub(crate) struct Contended([AtomicBool; FLAGS]);

impl Default for Contended {
    fn default() -> Self {
        Self([const { AtomicBool::new(false) }; FLAGS])
    }
}

impl Contended {
    pub(crate) fn contains(&self, name: &LockName) -> bool {
        self.flag(name).load(Ordering::Relaxed)
    }

    pub(crate) fn set(&self, name: &LockName, is_contended: bool) {
        self.flag(name).store(is_contended, Ordering::Relaxed);
    }

    fn flag(&self, name: &LockName) -> &AtomicBool {
        &self.0[usize::from(checksum(name.as_str())) % FLAGS]
    }
}
