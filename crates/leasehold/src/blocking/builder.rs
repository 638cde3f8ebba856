//! The blocking client builder.

use std::error::Error as StdError;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{Clock, Owner, Result, Store, StoreUrl};

use super::client::Leasehold;
use super::mirror::mirror;
use super::wait;
use crate::telemetry::event::Observer;

/// Configures and opens a client. Blocking version of [`crate::Builder`].
#[derive(Debug, Default)]
#[must_use = "a builder does nothing until it connects"]
pub struct Builder(crate::Builder);

impl Builder {
    mirror! { "Builder"
        option namespace(namespace: impl Into<String>);
        option timeout(timeout: Duration);
        option circuit_breaker(interval: Duration);
        option strict(strict: bool);
        option owner(owner: Owner);
        option program(program: impl Into<String>);
        option observer(observer: Arc<dyn Observer>);
        option clock(clock: Clock);
        option password_callback(
            callback: impl Fn() -> Result<String, Box<dyn StdError + Send + Sync>> + Send + Sync + 'static
        );
        option history_keep(keep: Duration);
        option detached();
        option few_connections();
    }

    /// Opens the store at `url`.
    ///
    /// # Errors
    ///
    /// Same as the async [`Builder::connect`](crate::Builder::connect).
    pub fn connect(self, url: &str) -> Result<Leasehold> {
        wait(self.0.connect(url)).map(Leasehold::from)
    }

    /// Opens the store at an already parsed URL.
    ///
    /// # Errors
    ///
    /// Same as the async [`Builder::open`](crate::Builder::open).
    pub fn open(self, url: StoreUrl) -> Result<Leasehold> {
        wait(self.0.open(url)).map(Leasehold::from)
    }

    /// Creates a client for an existing store. See [`Builder::store`](crate::Builder::store).
    pub fn store(self, store: Arc<dyn Store>) -> Leasehold {
        self.0.store(store).into()
    }

    /// Creates a client with a new in-memory store.
    pub fn memory(self) -> Leasehold {
        self.0.memory().into()
    }
}

impl From<crate::Builder> for Builder {
    fn from(builder: crate::Builder) -> Self {
        Self(builder)
    }
}
