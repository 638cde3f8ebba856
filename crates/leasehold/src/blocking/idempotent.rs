//! Blocking idempotent calls.

use std::ops::ControlFlow;
use std::time::Duration;

use leasehold_core::Result;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::lease::Lease;
use super::mirror::{conversions, mirror};
use super::wait;
use crate::primitives::run::{call_under, span_of};

/// Blocking version of [`Idempotent`](crate::Idempotent).
#[derive(Debug, Clone)]
#[must_use = "this does nothing until you call `run`"]
pub struct Idempotent(crate::Idempotent);

impl Idempotent {
    mirror! { "Idempotent"
        option fingerprint(content: impl AsRef<[u8]>);
        option wait(wait: Duration);
        option remember(duration: Duration);
        option at_most(limit: Duration);
        option ttl(ttl: Duration);
        option note(note: impl AsRef<str>);
        option verbatim();
        option without_db();
        block forget() -> Result<bool>;
    }

    /// Blocking version of [`Idempotent::run`](crate::Idempotent::run).
    ///
    /// # Errors
    ///
    /// Same as the async method.
    ///
    /// # Examples
    ///
    /// ```
    /// let client = leasehold::blocking::Leasehold::memory();
    /// let charge = client.idempotent("charge:10017");
    /// assert_eq!(charge.run(|_| Ok::<_, std::fmt::Error>(4711))?, Ok(4711));
    /// assert_eq!(charge.run(|_| Ok::<_, std::fmt::Error>(4712))?, Ok(4711));
    /// # Ok::<(), leasehold::Error>(())
    /// ```
    pub fn run<T, E>(&self, work: impl FnOnce(&Lease) -> Result<T, E>) -> Result<Result<T, E>>
    where
        T: Serialize + DeserializeOwned,
    {
        let run = match wait(self.0.begin())? {
            ControlFlow::Continue(run) => run,
            ControlFlow::Break(replay) => return self.0.decode(&replay).map(Ok),
        };
        let leases = [run.lease()];
        let view = Lease::from(run.lease().view());
        let result = span_of(&leases).in_scope(|| call_under(&leases, || work(&view)));
        Ok(wait(run.end(result)))
    }
}

conversions!(Idempotent);
