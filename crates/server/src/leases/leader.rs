//! Takes part in an election for a program beside the server, which polls the result.

use std::sync::Mutex;
use std::time::Duration;

use leasehold::bindings::IgnorePoison as _;
use leasehold::config::exact;
use leasehold::{BootTime, LockName, Token};

use super::Leases;
use super::request::{AcquireOptions, Request};
use crate::problem::Result;

const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Candidate {
    pub(crate) name: LockName,
    ttl: Duration,
    /// The token of the latest term, and its local deadline.
    term: Mutex<Option<(Token, BootTime)>>,
}

impl Candidate {
    /// Fails if the store cannot hold this election.
    pub(crate) fn new(leases: &Leases, name: LockName, ttl: Duration) -> Result<Self> {
        let candidate = Self { name, ttl, term: Mutex::default() };
        leases.check_store(candidate.name.as_str())?;
        candidate.request(leases).map(|_| candidate)
    }

    fn request(&self, leases: &Leases) -> Result<Request> {
        let options =
            AcquireOptions { ttl: Some(exact(self.ttl)), wait: Some("1h".to_owned()), ..Default::default() };
        leases.request(self.name.clone(), options, leases.client.owner().clone())
    }

    /// Returns the token and the time left, while this server leads.
    pub(crate) fn term(&self, now: BootTime) -> Option<(Token, Duration)> {
        let (token, until) = (*self.term.lock().ignore_poison())?;
        (now < until).then(|| (token, until.since(now)))
    }

    fn set_term(&self, term: Option<(Token, BootTime)>) {
        *self.term.lock().ignore_poison() = term;
    }

    /// Campaigns forever. A term is never released, because the program may count on the time that it was told.
    pub(crate) async fn run(&self, leases: &Leases) {
        let mut last_warning = None;
        loop {
            let Err(problem) = self.lead(leases).await;
            self.set_term(None);
            let warning = problem
                .0
                .reason
                .is_none()
                .then(|| format!("not leading {}: {}", self.name, problem.0.detail));
            if let Some(warning) = warning.as_ref().filter(|_| warning != last_warning || problem.is_lost()) {
                leases.log.warn(warning);
            }
            last_warning = warning;
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn lead(&self, leases: &Leases) -> Result<std::convert::Infallible> {
        let mut lease = leases.acquire(&self.request(leases)?).await?;
        leases.log.notice(&format!("leading {} with token {}", self.name, lease.handle.token));
        loop {
            self.set_term(Some((lease.handle.token, lease.validity.until())));
            leases.renewed(&self.name, &mut lease).await?;
        }
    }
}
