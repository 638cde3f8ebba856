//! Finds the server that accepts a connection among those of a URL.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use leasehold_core::StoreUrl;
use leasehold_core::poison::IgnorePoison as _;
use tokio::time::{Instant, sleep_until};

use crate::conn::database::Connection;
use crate::conn::pace::Pace;
use crate::error::{Failure, Result};

/// How long a host may be silent before the client looks for another route to the same server.
const ROUTE_DELAY: Duration = Duration::from_millis(250);

/// Chooses among the hosts of a URL.
#[derive(Debug, Default)]
pub struct Hosts {
    /// The identity of the server that the last connection reached.
    known: Mutex<Option<String>>,
    pace: Arc<Pace>,
}

impl Hosts {
    /// Creates the state of a store that has yet to connect.
    #[must_use]
    pub fn for_url(url: &StoreUrl) -> Self {
        Self { known: Mutex::default(), pace: Arc::new(Pace::for_url(url)) }
    }

    /// Returns the estimate of the hosts' response time.
    #[must_use]
    pub fn pace(&self) -> &Arc<Pace> {
        &self.pace
    }

    /// Starts the attempts in order, and returns the index and connection of the one that wins.
    ///
    /// A silent host keeps its precedence for `head_start`, so that clients agree on a server. Another route to the
    /// server that is already in use need not wait for that. Earlier attempts go on, so a slow host is not given up.
    ///
    /// # Errors
    ///
    /// Returns the most telling failure if none succeeds within `limit`, which a slow server may extend.
    #[expect(
        clippy::disallowed_methods,
        reason = "these times only set Tokio's timers, and no lease depends on them"
    )]
    pub async fn connect<C: Connection>(
        &self,
        attempts: Vec<impl Future<Output = Result<C>>>,
        head_start: Duration,
        limit: Duration,
    ) -> Result<(usize, C)> {
        let known = self.known.lock().ignore_poison().clone();
        let pause = if known.is_some() { head_start.min(ROUTE_DELAY) } else { head_start };
        let started = Instant::now();
        let mut attempts = attempts.into_iter().enumerate();
        let mut next_start = started;
        let mut running = FuturesUnordered::new();
        let mut silent = BTreeSet::new();
        let mut ready = BTreeMap::new();
        let mut last = Failure::disconnected("the URL has no server");
        let (index, connection) = loop {
            let now = Instant::now();
            let limit = limit + self.pace.extension();
            let ahead = ready.keys().next().map(|index| silent.range(..index).count());
            let wait =
                ahead.map_or(limit, |ahead| head_start.saturating_mul(ahead.try_into().unwrap_or(u32::MAX)));
            let end = started + wait.min(limit);
            if now >= end {
                let failure = Failure::disconnected(format!("no primary responded within {limit:?}"))
                    .help("check the servers and the network, or raise timeout= in the URL");
                break ready.pop_first().ok_or_else(|| last.or_later(failure))?;
            }
            if now >= next_start
                && let Some((index, attempt)) = attempts.next()
            {
                running.push(attempt.map(move |result| (index, result)));
                silent.insert(index);
                next_start = now + pause;
            }
            tokio::select! {
                biased;
                ended = running.next() => {
                    let Some((index, result)) = ended else { return Err(last) };
                    silent.remove(&index);
                    match result {
                        Ok(connection) if known.as_deref() == Some(connection.server()) => break (index, connection),
                        Ok(connection) => {
                            ready.insert(index, connection);
                        }
                        Err(failure) => {
                            last = last.or_later(failure);
                            next_start = now;
                        }
                    }
                }
                () = sleep_until(if attempts.len() > 0 { end.min(next_start) } else { end }) => {}
            }
        };
        // A server that refuses to identify itself cannot be recognized.
        let identity = Some(connection.server()).filter(|identity| identity.contains(char::is_alphanumeric));
        *self.known.lock().ignore_poison() = identity.map(str::to_owned);
        Ok((index, connection))
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use async_trait::async_trait;
    use futures_util::future::BoxFuture;
    use leasehold_core::StoreErrorKind;
    use tokio::time::sleep;

    use super::*;
    use crate::schema::statement::{Row, Statement};

    const SHORT: Duration = Duration::from_millis(1);
    const NEVER: Duration = Duration::from_secs(3600);

    #[derive(Debug)]
    struct To(&'static str);

    #[async_trait]
    impl Connection for To {
        async fn run(&mut self, _batch: &[Statement]) -> Result<Vec<Vec<Row>>> {
            Ok(Vec::new())
        }

        fn server(&self) -> &str {
            self.0
        }

        fn is_closed(&self) -> bool {
            false
        }
    }

    fn after(delay: Duration, server: &'static str) -> BoxFuture<'static, Result<To>> {
        sleep(delay).map(move |()| Ok(To(server))).boxed()
    }

    #[tokio::test]
    async fn slow_server_is_not_given_up() {
        let attempts = vec![after(SHORT * 20, "a"), pending().boxed()];
        assert_eq!(Hosts::default().connect(attempts, SHORT, NEVER).await.unwrap().0, 0);
    }

    #[tokio::test]
    async fn silent_server_does_not_hide_a_refusal() {
        let refused = ready(Err::<To, _>(Failure::new(StoreErrorKind::Denied, "wrong password")));
        let attempts = vec![refused.boxed(), pending().boxed()];
        let failure = Hosts::default().connect(attempts, SHORT, SHORT * 200).await.unwrap_err();
        assert_eq!(failure.message(), "wrong password");
    }

    #[tokio::test]
    async fn only_the_known_server_overtakes_a_silent_host() {
        let hosts = Hosts::default();
        let winner = async |attempts, head_start| hosts.connect(attempts, head_start, NEVER).await.unwrap().0;
        assert_eq!(winner(vec![after(SHORT, "a")], NEVER).await, 0);
        assert_eq!(winner(vec![pending().boxed(), after(SHORT, "a")], NEVER).await, 1);
        assert_eq!(winner(vec![after(ROUTE_DELAY * 2, "a"), after(SHORT, "b")], NEVER).await, 0);
        assert_eq!(winner(vec![pending().boxed(), after(SHORT, "b")], ROUTE_DELAY * 2).await, 1);
    }
}
