//! Keeps a login that `connect_timeout` allows out of its caller's timeout.
//!
//! With `connect_timeout=30`, a server may take 15 s to wake up. The call that opens the connection must not fail after the
//! client's 5 s, so the store asks for more time during the login and for a moment after it.

use std::sync::Mutex;
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Clock, StoreUrl};

use crate::config::{TIMEOUT, connect_timeout};

/// A login that takes less than this leaves its caller enough time.
const LONG_LOGIN: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct LongLogins {
    /// The URL's `connect_timeout`, or zero.
    limit: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    pending: usize,
    /// When the callers that waited for a long login have had the time for a request.
    extended_until: BootTime,
}

impl LongLogins {
    pub(super) fn for_url(url: &StoreUrl) -> Self {
        // The store's settings report an invalid value.
        let limit = connect_timeout(url, Duration::ZERO).unwrap_or_default();
        Self { limit, state: Mutex::default() }
    }

    pub(super) fn are_allowed(&self) -> bool {
        self.limit > TIMEOUT
    }

    pub(super) fn begin(&self, now: BootTime) -> PendingLogin<'_> {
        self.state.lock().ignore_poison().pending += 1;
        PendingLogin { logins: self, started: now }
    }

    pub(super) fn extra_time(&self, now: BootTime) -> Duration {
        if !self.are_allowed() {
            return Duration::ZERO;
        }
        let state = self.state.lock().ignore_poison();
        if state.pending > 0 || now < state.extended_until { self.limit } else { Duration::ZERO }
    }
}

/// A login that is in progress until this is dropped.
pub(crate) struct PendingLogin<'a> {
    logins: &'a LongLogins,
    started: BootTime,
}

impl PendingLogin<'_> {
    pub(crate) fn end(self, has_succeeded: bool) {
        self.end_at(Clock::system().now(), has_succeeded);
    }

    fn end_at(self, now: BootTime, has_succeeded: bool) {
        if has_succeeded && now.since(self.started) >= LONG_LOGIN {
            self.logins.state.lock().ignore_poison().extended_until = now.after(TIMEOUT);
        }
    }
}

impl Drop for PendingLogin<'_> {
    fn drop(&mut self) {
        self.logins.state.lock().ignore_poison().pending -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> BootTime {
        BootTime::default().after(Duration::from_secs(seconds))
    }

    fn logins(options: &str) -> LongLogins {
        LongLogins::for_url(&format!("postgres://locks@db/app{options}").parse().unwrap())
    }

    #[test]
    fn calls_get_more_time_only_during_a_long_login_and_just_after_it() {
        let logins = logins("?connect_timeout=30s");
        let extra = |now| logins.extra_time(at(now)).as_secs();
        assert_eq!(extra(0), 0);
        let login = logins.begin(at(0));
        assert_eq!(extra(5), 30);
        login.end_at(at(15), true);
        assert_eq!([extra(16), extra(20)], [30, 0]);
        logins.begin(at(20)).end_at(at(50), false);
        assert_eq!(extra(50), 0);
    }

    #[test]
    fn a_login_without_the_option_gets_no_more_time() {
        let logins = logins("");
        let _login = logins.begin(at(0));
        assert_eq!(logins.extra_time(at(1)), Duration::ZERO);
    }
}
