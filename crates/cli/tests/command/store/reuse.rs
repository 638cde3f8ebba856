//! Hands a server that is slow to start from one store to the next. Each store has its own data on it.
//!
//! `cargo xtask test` runs the core checks of such a store one after another in one process, so they share one server.

use std::any::Any;
use std::ops::Deref;
use std::sync::{Mutex, Once};

use leasehold_testbed::servers::StartError;

/// Set if the tests of this process use nothing but the [`Driver`](super::Driver) of their stores.
const VARIABLE: &str = "LEASEHOLD_TEST_REUSES_SERVERS";

static IDLE: Mutex<Vec<Idle>> = Mutex::new(Vec::new());

struct Idle {
    kind: &'static str,
    server: Box<dyn Any + Send>,
    uses: usize,
}

/// A server that belongs to one store until this is dropped.
pub(super) struct Borrowed<T: Send + 'static> {
    /// `None` only during the drop.
    server: Option<T>,
    /// The kind of store that may use the server next. Without one, it is stopped.
    next_kind: Option<&'static str>,
    earlier_uses: usize,
}

impl<T: Send + 'static> Borrowed<T> {
    /// Wraps a server that no other store may use.
    pub(super) fn private(server: T) -> Self {
        Self { server: Some(server), next_kind: None, earlier_uses: 0 }
    }

    /// Takes an idle server of this kind, or starts one.
    pub(super) fn reused(
        kind: &'static str,
        start: impl FnOnce() -> Result<T, StartError>,
    ) -> Result<Self, StartError> {
        let (server, earlier_uses) = match take_idle(kind) {
            Some(idle) => (*idle.server.downcast().unwrap(), idle.uses),
            None => (start()?, 0),
        };
        Ok(Self { server: Some(server), next_kind: Some(kind), earlier_uses })
    }

    /// Like [`reused`](Self::reused) if the test runner asks for that, and otherwise starts a private server.
    pub(super) fn reused_on_request(
        kind: &'static str,
        start: impl FnOnce() -> Result<T, StartError>,
    ) -> Result<Self, StartError> {
        if std::env::var_os(VARIABLE).is_some() {
            Self::reused(kind, start)
        } else {
            start().map(Self::private)
        }
    }

    /// Returns a name that no earlier store has used on this server: `locks` for the first, then `locks1`, and so on.
    pub(super) fn unused_name(&self, name: &str) -> String {
        if self.is_new() { name.to_owned() } else { format!("{name}{}", self.earlier_uses) }
    }

    /// Returns whether no earlier store has used this server.
    pub(super) fn is_new(&self) -> bool {
        self.earlier_uses == 0
    }

    /// Stops the server when this is dropped.
    pub(super) fn retire(&mut self) {
        self.next_kind = None;
    }

    pub(super) fn get_mut(&mut self) -> &mut T {
        self.server.as_mut().unwrap()
    }
}

impl<T: Send + 'static> Deref for Borrowed<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.server.as_ref().unwrap()
    }
}

impl<T: Send + 'static> Drop for Borrowed<T> {
    fn drop(&mut self) {
        // A test that fails may leave its server in any state.
        if std::thread::panicking() {
            return;
        }
        let Some(kind) = self.next_kind else { return };
        stop_idle_servers_at_exit();
        let server = Box::new(self.server.take().unwrap());
        IDLE.lock().unwrap().push(Idle { kind, server, uses: self.earlier_uses + 1 });
    }
}

fn take_idle(kind: &str) -> Option<Idle> {
    let mut idle = IDLE.lock().unwrap();
    let index = idle.iter().position(|idle| idle.kind == kind)?;
    Some(idle.swap_remove(index))
}

#[expect(unsafe_code, reason = "statics are never dropped, and only the C library has a hook for the exit")]
fn stop_idle_servers_at_exit() {
    extern "C" fn stop() {
        if let Ok(mut idle) = IDLE.lock() {
            idle.clear();
        }
    }
    static REGISTERED: Once = Once::new();
    // SAFETY: `stop` takes no arguments, and stays loaded until the process has ended.
    REGISTERED.call_once(|| assert_eq!(unsafe { libc::atexit(stop) }, 0));
}
