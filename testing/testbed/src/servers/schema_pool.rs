//! Reuses SQL schemas between test cases. Emptying a schema is much cheaper than creating its tables.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use leasehold_core::poison::IgnorePoison as _;

/// How many stay idle, so that the connections of a finished case are gone before its tables are reused.
const MIN_IDLE: usize = 4;

/// The schemas of finished cases, oldest first.
#[derive(Debug, Clone, Default)]
pub struct SchemaPool(Arc<Mutex<VecDeque<String>>>);

impl SchemaPool {
    /// Returns an unused schema's name, and whether the schema is new. Create a new one and empty an old one.
    #[must_use]
    pub fn take(&self) -> (String, bool) {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let mut idle = self.0.lock().ignore_poison();
        let reused = if idle.len() > MIN_IDLE { idle.pop_front() } else { None };
        let is_new = reused.is_none();
        (reused.unwrap_or_else(|| format!("case{}", NEXT.fetch_add(1, Ordering::Relaxed))), is_new)
    }
}

/// Returns a schema to its pool when dropped.
#[derive(Debug)]
pub struct InUse(pub String, pub SchemaPool);

impl Drop for InUse {
    fn drop(&mut self) {
        self.1.0.lock().ignore_poison().push_back(std::mem::take(&mut self.0));
    }
}
