//! The lock operations, one module each. They are methods of the [`Context`] that they share.

mod acquire;
mod acquire_all;
mod batch;
mod inspect;
mod list;
mod release;
mod renew;
mod replicas;
mod wait;

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{BootTime, Clock, Error, LockName, Op, Result};

use self::batch::Batches;
use self::list::LatestScan;
use crate::config::Settings;
use crate::conn::dial::Dialer;
use crate::conn::quorum::Quorum;
use crate::conn::router::Router;
use crate::error::{self, Failure};
use crate::schema::keys::Keys;
use crate::schema::reply::Reply;
use crate::watch::registry::Waiters;

/// The settings, connections and waiters that all operations of one store use.
pub(crate) struct Context {
    pub(crate) settings: Settings,
    pub(crate) router: Router,
    /// The Redlock quorum that this server is a node of, if any.
    pub(crate) quorum: Option<Quorum>,
    waiters: Arc<Waiters>,
    batches: Batches,
    latest_scan: LatestScan,
    clock: Clock,
}

impl Context {
    /// Creates a context without connecting.
    pub(crate) fn new(
        settings: Settings,
        dialer: &Dialer,
        quorum: Option<Quorum>,
        clock: Clock,
    ) -> Result<Self> {
        let to_error = |failure: Failure| failure.into_error(Op::Open, None, &settings.label);
        let waiters = Arc::new(Waiters::new().map_err(to_error)?);
        let router =
            Router::new(&settings, dialer, quorum.clone(), &clock, waiters.clone()).map_err(to_error)?;
        Ok(Self {
            settings,
            router,
            quorum,
            waiters,
            batches: Batches::default(),
            latest_scan: LatestScan::default(),
            clock,
        })
    }

    /// Closes all subscriptions and connections.
    pub(crate) async fn close(&self) {
        self.waiters.close();
        self.router.close().await;
    }

    pub(crate) fn keys(&self, name: &LockName) -> Result<Keys> {
        Keys::of(&self.settings.prefix, name)
    }

    pub(crate) fn prefix(&self) -> &str {
        &self.settings.prefix
    }

    pub(crate) fn error_for(&self, op: Op, name: Option<&LockName>) -> impl Fn(Failure) -> Error {
        move |failure| failure.into_error(op, name, &self.settings.label)
    }

    /// Converts a duration reported by the server to a deadline on the local clock.
    pub(crate) fn deadline_after(&self, wait: Duration) -> BootTime {
        self.clock.now().after(wait)
    }

    /// Returns whether the URL allows direct handoff and batching. Grants that need replica confirmation or are
    /// subject to `restart_delay` must be requested individually, and a cluster has no single token counter.
    pub(crate) fn allows_fast_paths(&self) -> bool {
        let Self { settings, router, .. } = self;
        !router.is_cluster() && settings.min_replicas == 0 && settings.restart_delay.is_zero()
    }

    /// Returns the time on the server that stores `key`, in microseconds.
    pub(crate) async fn server_micros(&self, key: &str) -> error::Result<u64> {
        let mut time = Reply::new(self.router.call(key, &redis::cmd("TIME")).await?)?;
        Ok(time.unsigned()? * 1_000_000 + time.unsigned()?)
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        self.waiters.close();
    }
}
