//! Detects that an enclosing `run` already holds a lock, and reuses its lease instead of waiting for it.
//!
//! `LEASE_CHAIN` only lists the sockets to ask, because the variable may have leaked to another session,
//! daemon or host. The enclosing `run` confirms its lease only to its own descendants.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use leasehold::config::{Config, StoreChoice};
use leasehold::{Code, LockName, Token};
use leasehold_query::format::sanitize;
use serde_json::{Value, json};

use crate::output::error::Failure;
use crate::output::exit;
use crate::runner::control::client::{self, Request};
use crate::runner::plan::{Plan, lock_mode};
use crate::runner::script_lease::exports;
use crate::sys::ffi;

/// The environment variable that lists the enclosing runs. Its format is private.
pub(crate) const VARIABLE: &str = leasehold::jobs::CHAIN_VARIABLE;
const VERSION: &str = "v1";
/// How long an enclosing run may take to answer. Without its answer, the inner run fails, so this outlasts a busy host's stall.
const OUTER_RUN_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of enclosing runs in the chain.
const MAX_LINKS: usize = 16;

/// One entry of `LEASE_CHAIN`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Link {
    token: u64,
    path: PathBuf,
}

/// An enclosing `run` that has confirmed its lease.
#[derive(Debug, Clone)]
pub(crate) struct OuterRun {
    /// The requested locks that it holds, with its response for each.
    held: Vec<(LockName, Value)>,
    /// A requested lock that it does not hold.
    missing: Option<LockName>,
    path: PathBuf,
    /// The variables of the inner run's own period or key.
    job_variables: Vec<(&'static str, Option<String>)>,
}

/// Finds an enclosing `run` that holds all of the plan's locks, or else one that holds some of them.
pub(crate) async fn find_outer_run(plan: &Plan, config: &Config) -> Option<OuterRun> {
    let text = std::env::var(VARIABLE).ok()?;
    let namespace = config.namespace().value;
    let store = store_identity(&plan.store);
    let mut partial = None;
    for Link { token, path } in parse(&text).into_iter().rev() {
        let mut held = Vec::new();
        let mut missing = None;
        for name in plan.names() {
            let full = name.clone().within(&namespace).ok()?;
            let body = json!({"name": full.as_str(), "store": store, "token": token});
            let holds = Request { line: "POST /holds", body: Some(&body) };
            // Ignore a `run` that is unresponsive, is gone or denies holding the lock.
            match client::send(&path, holds, OUTER_RUN_TIMEOUT).await {
                Ok(response) if response["yes"] == true => held.push((name.clone(), response)),
                Ok(_) => missing = Some(name.clone()),
                Err(_) => break,
            }
        }
        let outer = OuterRun { held, missing, path, job_variables: Vec::new() };
        match (outer.held.is_empty(), &outer.missing) {
            (true, _) => {}
            (false, None) => return Some(outer),
            (false, Some(_)) => partial = partial.or(Some(outer)),
        }
    }
    partial
}

impl OuterRun {
    /// Builds the error for a lock that cannot be reused.
    pub(crate) fn refuse(&self, why: &str) -> Failure {
        let name = self.held.first().map_or("it", |(name, _)| name.as_str());
        let message = format!("{name} is held by an outer run: {why}");
        Failure::new(Code::NESTED, exit::TEMPFAIL, message)
            .row("holder", self.holder())
            .hint("use a different lock name for the inner command")
    }

    /// Returns why the plan cannot run under the outer lease, if it cannot. Waiting for a different lock mode
    /// would deadlock, because the outer run releases only after this one ends.
    pub(crate) fn conflict(&self, plan: &Plan) -> Option<String> {
        if let Some(missing) = &self.missing {
            // Acquiring it separately could deadlock with a holder that waits for the outer lock.
            return Some(format!("this run also needs {missing}, and both must be acquired together"));
        }
        let theirs = self.response()["share"].as_str().unwrap_or("?");
        let ours = plan.mode;
        let can_nest = lock_mode::parse_mode(theirs).is_some_and(|held| lock_mode::can_nest(held, ours));
        (!can_nest).then(|| sanitize(&format!("its lock mode is {theirs}, but this run requests {ours}")))
    }

    fn response(&self) -> &Value {
        self.held.first().map_or(&Value::Null, |(_, response)| response)
    }

    pub(crate) fn token(&self) -> Option<Token> {
        token_of(self.response())
    }

    /// Returns the requested locks that it holds, each with its token.
    pub(crate) fn tokens(&self) -> Vec<(LockName, Token)> {
        self.held.iter().filter_map(|(name, response)| Some((name.clone(), token_of(response)?))).collect()
    }

    /// Gives the command these variables too.
    pub(crate) fn with_job_variables(&self, variables: &[(&'static str, Option<String>)]) -> Self {
        Self { job_variables: variables.to_vec(), ..self.clone() }
    }

    /// The TTL of the outer lease.
    pub(crate) fn ttl(&self) -> Duration {
        Duration::from_millis(self.response()["ttl_ms"].as_u64().unwrap_or(0))
    }

    pub(crate) fn holder(&self) -> String {
        let response = self.response();
        sanitize(&format!("{}, token {}", response["holder"].as_str().unwrap_or("?"), response["token"]))
    }

    /// Execs the command. The enclosing `run` then handles its signals and terminal, and stops it if the
    /// lease is lost. Returns only on failure.
    pub(crate) fn exec_command(&self, argv: &[OsString]) -> io::Error {
        match self.command(argv) {
            Ok(mut command) => command.exec(),
            Err(error) => error,
        }
    }

    /// Prepares a command, with the variables of the outer lease.
    fn command(&self, argv: &[OsString]) -> io::Result<Command> {
        let (program, arguments) = argv.split_first().ok_or(io::ErrorKind::NotFound)?;
        let mut command = Command::new(program);
        for (name, value) in self.variables() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        ffi::inherit_signals(&mut command).args(arguments);
        Ok(command)
    }

    /// Returns the changes to the environment of a command under the outer lease.
    pub(crate) fn variables(&self) -> Vec<(&'static str, Option<String>)> {
        let text = |key: &str| match &self.response()[key] {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        let names: Vec<_> = self.held.iter().map(|(name, _)| name.as_str()).collect();
        let each = self.held.iter().map(|(name, response)| (name.as_str(), response["token"].to_string()));
        let mut variables = vec![
            ("LEASE_NAME", Some(names.join(","))),
            ("LEASE_TOKEN", Some(text("token"))),
            ("LEASE_TOKENS", if names.len() > 1 { Some(tokens(each)) } else { None }),
            ("LEASE_HOLDER", Some(text("holder"))),
            ("LEASE_TTL_MS", Some(text("ttl_ms"))),
            ("LEASE_SOCK", self.path.to_str().map(str::to_owned)),
        ];
        variables.extend(exports::for_command());
        variables.extend(self.job_variables.iter().cloned());
        variables
    }

    /// Returns whether the enclosing run confirms that its lease is still valid.
    pub(crate) async fn still_holds(&self) -> bool {
        let query = Request { line: "GET /lease", body: None };
        let response = client::send(&self.path, query, OUTER_RUN_TIMEOUT).await;
        response.is_ok_and(|response| response["state"] == "held" || response["state"] == "endangered")
    }
}

fn token_of(response: &Value) -> Option<Token> {
    let token = &response["token"];
    Token::new(token.as_u64().or_else(|| token.as_str()?.parse().ok())?)
}

/// Formats `LEASE_TOKENS`: each name with its token.
pub(crate) fn tokens<'a>(each: impl Iterator<Item = (&'a str, String)>) -> String {
    each.map(|(name, token)| format!("{name}={token}")).collect::<Vec<_>>().join(",")
}

/// Returns a canonical identity for a store, so that different spellings of the same store compare equal.
pub(crate) fn store_identity(choice: &StoreChoice) -> String {
    leasehold::store_identity(&choice.url).unwrap_or_else(|| choice.to_string())
}

/// Appends a lease to the chain, for a child's environment.
pub(crate) fn extend_chain(chain: Option<&str>, token: u64, path: &Path) -> Option<String> {
    let path = path.to_str().filter(|path| !path.contains(';'))?;
    let mut links = parse(chain.unwrap_or(""));
    let first = links.len().saturating_sub(MAX_LINKS - 1);
    links.drain(..first);
    let mut text = VERSION.to_owned();
    for Link { token, path } in &links {
        text.push_str(&format!(";{token}@{}", path.display()));
    }
    text.push_str(&format!(";{token}@{path}"));
    Some(text)
}

/// Parses the chain, outermost first. Returns no links for an unknown version.
fn parse(text: &str) -> Vec<Link> {
    let mut parts = text.split(';');
    if parts.next() != Some(VERSION) {
        return Vec::new();
    }
    let link = |text: &str| {
        let (token, path) = text.split_once('@')?;
        let path = PathBuf::from(path);
        Some(Link { token: token.parse().ok()?, path: path.is_absolute().then_some(path)? })
    };
    let links: Vec<_> = parts.filter_map(link).collect();
    links.into_iter().rev().take(MAX_LINKS).rev().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chain_round_trips_and_rejects_invalid_links() {
        let one = extend_chain(None, 7, Path::new("/run/a.sock")).unwrap();
        let two = extend_chain(Some(&one), 9, Path::new("/run/b@c.sock")).unwrap();
        let link = |token, path: &str| Link { token, path: path.into() };
        assert_eq!(parse(&two), [link(7, "/run/a.sock"), link(9, "/run/b@c.sock")]);
        for invalid in ["", "v2;7@/a", "v1;x@/a", "v1;7@relative", "v1;7", "7@/a"] {
            assert_eq!(parse(invalid), [], "{invalid}");
        }
        assert_eq!(extend_chain(None, 7, Path::new("/run/a;b")), None);
        let many = (1..100)
            .fold(String::new(), |chain, token| extend_chain(Some(&chain), token, Path::new("/a")).unwrap());
        assert_eq!(parse(&many).len(), MAX_LINKS);
        assert_eq!(parse(&many).last().unwrap().token, 99);
    }
}
