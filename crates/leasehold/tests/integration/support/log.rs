//! An observer that keeps every event.

use std::sync::{Arc, Mutex};

use leasehold::sim::Sim;
use leasehold::{Event, Leasehold, Observer};

#[derive(Debug, Default)]
pub(crate) struct Log(Mutex<Vec<Event>>);

impl Observer for Log {
    fn on(&self, event: &Event) {
        self.0.lock().unwrap().push(event.clone());
    }
}

impl Log {
    pub(crate) fn events(&self) -> Vec<Event> {
        self.0.lock().unwrap().clone()
    }

    pub(crate) fn count(&self, wanted: impl Fn(&Event) -> bool) -> usize {
        self.0.lock().unwrap().iter().filter(|event| wanted(event)).count()
    }
}

/// Creates the simulation's default host, and the log of its events.
pub(crate) fn logged_client(sim: &Sim) -> (Leasehold, Arc<Log>) {
    let log = Arc::new(Log::default());
    (sim.host_with("a", |builder| builder.observer(log.clone())), log)
}
