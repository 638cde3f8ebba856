//! Tells a refused login from a missing permission.
//!
//! A login is refused while a rotated password is on its way to its file, so the requests that end a run are worth
//! repeating. A missing permission is not. Stores report both alike, but only a refused login stops every request.

use std::time::Duration;

use leasehold_core::{Code, Error, LockName, Op, StoreErrorKind};

use crate::engine::context::Engine;

impl Engine {
    /// Returns whether `error` may be the refusal of a login that has worked before.
    pub(crate) fn may_be_refused_login(&self, error: &Error) -> bool {
        let is_denied = matches!(error, Error::Store(error) if error.kind == StoreErrorKind::Denied);
        is_denied && error.code() == Code::DENIED && self.latency.last_response().is_some()
    }

    /// Returns whether the store lets this client read a lock now. If a request for that lock is denied after this, a
    /// permission is missing. An earlier denial proves nothing, because the password may have arrived since.
    pub(crate) async fn is_logged_in(&self, name: &LockName, timeout: Duration) -> bool {
        let timeout = timeout.min(self.latency.first_attempt());
        self.timed(Op::Inspect, Some(name), timeout, self.store.inspect(name)).await.is_ok()
    }
}
