//! Keeps the wait for a login plug-in out of the client's timeout, so that it is never taken for an outage.

use std::fmt;
use std::time::Duration;

use leasehold_core::{Error, LockName, Op, Store};

use crate::config::plugin::PluginSlot;

/// A store whose requests may have to wait for a login plug-in.
pub(crate) struct LoginWait<S> {
    pub(crate) store: S,
    pub(crate) plugin: PluginSlot,
}

impl<S: Store> leasehold_core::wrapper::Wrapper for LoginWait<S> {
    fn inner(&self) -> &dyn Store {
        &self.store
    }

    fn extra_time(&self) -> Duration {
        self.plugin.get().map_or(Duration::ZERO, |plugin| plugin.extra_time()).max(self.store.extra_time())
    }

    fn timeout_error(&self, op: Op, name: Option<&LockName>) -> Option<Error> {
        let usual = self.store.timeout_error(op, name);
        let Some(failure) = self.plugin.get().and_then(|plugin| plugin.obstacle()) else { return usual };
        let has_no_effect = usual.is_some_and(|error| !error.outcome_unknown());
        let failure = if has_no_effect { failure } else { failure.unknown() };
        Some(failure.into_error(op, name, &self.store.to_string()))
    }
}

impl<S: Store> fmt::Display for LoginWait<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.store, f)
    }
}

impl<S: Store> fmt::Debug for LoginWait<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.store, f)
    }
}
