//! A server pool for the conformance suite. Each case has exclusive use of a server, which is emptied before
//! reuse.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::host::Host;
use super::setup::Way;

/// The idle servers, by connection mode.
static IDLE: Mutex<Vec<(Way, Host)>> = Mutex::new(Vec::new());

fn idle() -> MutexGuard<'static, Vec<(Way, Host)>> {
    IDLE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A server lent to one case. It returns to the pool on drop if no other reference remains.
#[derive(Debug)]
pub(crate) struct Borrowed(Way, Option<Arc<Host>>);

impl Borrowed {
    /// Takes an idle server and empties it, or calls `start` for a new one.
    pub(crate) fn or_start(
        way: Way,
        start: impl FnOnce() -> io::Result<Host>,
    ) -> io::Result<(Self, Arc<Host>)> {
        let found = {
            let mut idle = idle();
            let at = idle.iter().position(|(other, _)| *other == way);
            at.map(|at| idle.swap_remove(at).1)
        };
        let server = found.map_or_else(start, Ok)?;
        server.empty()?;
        let server = Arc::new(server);
        Ok((Self(way, Some(server.clone())), server))
    }
}

impl Drop for Borrowed {
    fn drop(&mut self) {
        // A hung case still holds a reference and may keep using the server.
        if let Some(server) = self.1.take().and_then(|server| Arc::try_unwrap(server).ok()) {
            idle().push((self.0, server));
        }
    }
}

/// Stops all idle servers. Needed because statics are never dropped.
pub(crate) fn end() {
    idle().clear();
}
