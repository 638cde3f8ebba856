//! Extends the client's timeout for a login plug-in and for a slow server, so that neither is taken for an outage.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{Clock, Error, LockName, Op, Store};

use crate::config::pace::Pace;
use crate::config::plugin::PluginSlot;

/// A store that tells the engine how much longer its calls may take.
pub(crate) struct Patient<S> {
    pub(crate) store: S,
    pub(crate) plugin: PluginSlot,
    pub(crate) pace: Arc<Pace>,
    pub(crate) clock: Clock,
}

#[async_trait]
impl<S: Store> leasehold_core::wrapper::Wrapper for Patient<S> {
    fn inner(&self) -> &dyn Store {
        &self.store
    }

    fn extra_time(&self) -> Duration {
        let for_login = self.plugin.get().map_or(Duration::ZERO, |plugin| plugin.extra_time());
        for_login + self.pace.extra_time(self.clock.now()).max(self.store.extra_time())
    }

    fn timeout_error(&self, op: Op, name: Option<&LockName>) -> Option<Error> {
        let usual = self.store.timeout_error(op, name);
        let Some(failure) = self.plugin.get().and_then(|plugin| plugin.obstacle()) else { return usual };
        let has_no_effect = usual.is_some_and(|error| !error.outcome_unknown());
        let failure = if has_no_effect { failure } else { failure.unknown() };
        Some(failure.into_error(op, name, &self.store.to_string()))
    }
}

impl<S: Store> fmt::Display for Patient<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.store, f)
    }
}

impl<S: Store> fmt::Debug for Patient<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.store, f)
    }
}
