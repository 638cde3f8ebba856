//! Lets only a few waiting requests per lock into the store's queue, in arrival order. Thousands of queue entries would
//! each need a refresh three times in two seconds.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How many fair requests a gate admits. Only the store's queue orders them among those of other servers.
const FAIR: u32 = 64;
/// How many other requests it admits.
const OTHERS: u32 = 4;

#[derive(Debug)]
struct Gate {
    permits: Arc<Semaphore>,
    requests: usize,
    admitted: usize,
}

/// The gate of each lock that requests wait for.
#[derive(Debug, Default)]
pub(super) struct Gates(Mutex<HashMap<Arc<str>, Gate>>);

/// A request's place at a gate.
#[derive(Debug)]
pub(super) struct Place<'a> {
    gates: &'a Gates,
    name: &'a str,
    permits: Arc<Semaphore>,
    admission: Option<OwnedSemaphorePermit>,
}

impl Gates {
    fn lock(&self) -> MutexGuard<'_, HashMap<Arc<str>, Gate>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn join<'a>(&'a self, name: &'a str) -> Place<'a> {
        let mut gates = self.lock();
        let new = || Gate { permits: Arc::new(Semaphore::new(FAIR as usize)), requests: 0, admitted: 0 };
        let gate = gates.entry(name.into()).or_insert_with(new);
        gate.requests += 1;
        Place { gates: self, name, permits: gate.permits.clone(), admission: None }
    }

    /// Returns the number of requests that have not been admitted.
    pub(super) fn queued(&self, name: &str) -> usize {
        self.lock().get(name).map_or(0, |gate| gate.requests - gate.admitted)
    }
}

impl Place<'_> {
    /// Waits until the request may join the store's queue.
    pub(super) async fn enter(&mut self, is_fair: bool) {
        self.admission =
            self.permits.clone().acquire_many_owned(if is_fair { 1 } else { FAIR / OTHERS }).await.ok();
        if let Some(gate) = self.gates.lock().get_mut(self.name) {
            gate.admitted += usize::from(self.admission.is_some());
        }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut gates = self.gates.lock();
        match gates.get_mut(self.name) {
            Some(gate) if gate.requests > 1 => {
                gate.requests -= 1;
                gate.admitted -= usize::from(self.admission.is_some());
            }
            _ => drop(gates.remove(self.name)),
        }
    }
}
