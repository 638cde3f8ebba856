//! A server pool for the conformance suite. Each case has exclusive use of a server, which is emptied before
//! reuse.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use leasehold_core::poison::IgnorePoison as _;

use super::host::Host;
use super::setup::Setup;

/// The idle servers, by connection mode.
static IDLE: Mutex<Vec<(Setup, Host)>> = Mutex::new(Vec::new());

fn idle() -> MutexGuard<'static, Vec<(Setup, Host)>> {
    IDLE.lock().ignore_poison()
}

/// A server lent to one case. It returns to the pool on drop if no other reference remains.
#[derive(Debug)]
pub(crate) struct Pooled(Setup, Option<Arc<Host>>);

impl Pooled {
    /// Takes an idle server and empties it, or calls `start` for a new one.
    pub(crate) fn or_start(
        setup: Setup,
        start: impl FnOnce() -> io::Result<Host>,
    ) -> io::Result<(Self, Arc<Host>)> {
        let found = {
            let mut idle = idle();
            let at = idle.iter().position(|(other, _)| *other == setup);
            at.map(|at| idle.swap_remove(at).1)
        };
        let server = found.map_or_else(start, Ok)?;
        server.flush()?;
        let server = Arc::new(server);
        Ok((Self(setup, Some(server.clone())), server))
    }
}

impl Drop for Pooled {
    fn drop(&mut self) {
        // A hung case still holds a reference and may keep using the server.
        if let Some(server) = self.1.take().and_then(|server| Arc::try_unwrap(server).ok()) {
            idle().push((self.0, server));
        }
    }
}

/// Stops all idle servers. Needed because statics are never dropped.
pub(crate) fn clear() {
    idle().clear();
}
