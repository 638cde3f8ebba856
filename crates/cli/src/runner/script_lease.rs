//! Leases that a script holds across processes, identified by `LEASE_NAME` and `LEASE_TOKEN`.

pub(crate) mod exports;

use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;

use leasehold::config::{Config, StoreChoice};
use leasehold::{Builder, Code, Error, Lease, Leasehold, LockName, Token};

use self::exports::Exported;
use crate::context::global::Global;
use crate::context::observer::Listener;
use crate::context::{connect, settings};
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::log::Log;
use crate::output::printer::Talk;
use crate::query::breaks;

const NOTHING_CHANGED: &str = "the state of the lease is unknown; it expires unless it is renewed";

/// Identifies a lease by lock name and token.
#[derive(Debug, Clone)]
pub(crate) struct Held {
    pub(crate) name: LockName,
    pub(crate) token: Token,
}

impl Held {
    /// Identifies the lease from the command line and the environment.
    pub(crate) fn new(typed: Option<&OsString>, raw: bool) -> Result<Self, Failure> {
        let held = Self::find(typed, raw)?;
        Log::ours().is_about_lease(held.name.to_string(), Some(held.token), None);
        Ok(held)
    }

    fn find(typed: Option<&OsString>, raw: bool) -> Result<Self, Failure> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let of_environment = variable("LEASE_NAME");
        let name = match (typed, &of_environment) {
            (Some(typed), _) => settings::name(typed, raw)?,
            // Accept any valid name, because the lease may have been acquired with `--raw-name`.
            (None, Some(name)) => LockName::parse(name)?,
            (None, None) => return Err(which("LEASE_NAME is not set")),
        };
        // Each lock of a `run --also` has its own token.
        let several = several_tokens().unwrap_or_default();
        let mut each = several.split(',').filter_map(|one| one.rsplit_once('='));
        let of_several = each.find(|(other, _)| *other == name.as_str()).map(|(_, token)| token.to_owned());
        if of_several.is_none() && of_environment.is_some_and(|other| other != name.as_str()) {
            if let Some(earlier) = Exported::inherited().iter().rfind(|lease| lease.name == name.as_str()) {
                return Ok(Self { name, token: earlier.token });
            }
            return Err(which(&format!("LEASE_NAME and LEASE_TOKEN belong to a lock other than {name}")));
        }
        let Some(text) = of_several.or_else(|| variable("LEASE_TOKEN")) else {
            return Err(which("LEASE_TOKEN is not set"));
        };
        let token = text.parse().ok().and_then(Token::new);
        let token = token.ok_or_else(|| which("LEASE_TOKEN is not a valid token"))?;
        Ok(Self { name, token })
    }

    /// Like `new`, but requires a name if the environment lists several locks.
    pub(crate) fn one(typed: Option<&OsString>, raw: bool) -> Result<Self, Failure> {
        if typed.is_none() && several_tokens().is_some() {
            return Err(which("LEASE_NAME lists several locks").hint("pass the name of one of them"));
        }
        Self::new(typed, raw)
    }

    /// Builds the error for a lost lease.
    pub(crate) fn gone(&self, reason: &str) -> Failure {
        let message = format!("lost {} (token {}): {reason}", self.name, self.token);
        let mut failure = Failure::new(Code::LOST, exit::LOST, message);
        failure.retryable = true;
        failure.hint("another client may hold the lock now: stop, and acquire a new lease before continuing")
    }

    /// Explains why the store no longer has this lease.
    pub(crate) async fn missing(&self, client: &Leasehold) -> Failure {
        let broken = breaks::broken_by(client, &self.name, self.token).await;
        self.gone(broken.as_deref().unwrap_or("it expired, was released, or was broken"))
    }

    /// Opens the store that has this lease. Also returns the timeout for closing it.
    pub(crate) async fn open(&self, global: &Global, talk: Talk) -> Result<(Leasehold, Duration), Failure> {
        let (config, choice) = exports::locate(&self.name, self.token, global)?;
        open(&config, &choice, talk).await.map_err(with_password_hint)
    }

    /// Converts a library error, adding its effect on the lease.
    pub(crate) fn failed(&self, error: &Error) -> Failure {
        match error {
            Error::Lost(lost) => self.gone(&lost.reason.to_string()),
            error => with_password_hint(connect::failure(error, NOTHING_CHANGED, false)),
        }
    }

    /// Resumes the lease in this process, which renews it.
    pub(crate) async fn resume(&self, client: &Leasehold) -> Result<Lease, Failure> {
        let ticket = client.find(&self.name, self.token).await.map_err(|error| self.failed(&error))?;
        let Some(ticket) = ticket else { return Err(self.missing(client).await) };
        client.resume(ticket).await.map_err(|error| self.failed(&error))
    }
}

fn with_password_hint(failure: Failure) -> Failure {
    if failure.exit == exit::NOPERM && exports::is_from_acquire() {
        return failure.also("LEASE_STORE has no password: pass the same --store as to acquire");
    }
    failure
}

/// `LEASE_TOKENS` of a `run --also`, unless an `acquire` inside it has replaced `LEASE_NAME`.
fn several_tokens() -> Option<String> {
    std::env::var("LEASE_TOKENS").ok().filter(|tokens| !tokens.is_empty() && !exports::is_from_acquire())
}

fn which(problem: &str) -> Failure {
    Failure::usage(Code::VALUE, format!("cannot identify the lease: {problem}"))
        .hint("vars=$(leasehold acquire NAME --print sh) || exit\neval \"$vars\"")
}

/// Opens a client whose leases outlive this process. Also returns the timeout for closing it.
pub(crate) async fn open(
    config: &Config,
    choice: &StoreChoice,
    talk: Talk,
) -> Result<(Leasehold, Duration), Failure> {
    let listener = Arc::new(Listener::new(talk));
    let client = connect::open_as(config, choice, &listener, talk, Builder::detached).await;
    let client = client.map_err(|error| connect::failure(&error, NOTHING_CHANGED, false))?;
    Ok((client, choice.timeout.value))
}
