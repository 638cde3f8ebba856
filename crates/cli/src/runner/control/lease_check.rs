//! Checks or renews a lease through the enclosing `run`.

use std::path::PathBuf;
use std::time::Duration;

use leasehold::Code;
use leasehold_query::format::{humanize, millis};
use serde_json::{Value, json};

use super::client::{self, Request};
use crate::context::global::Global;
use crate::context::settings;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::Printer;
use crate::runner::script_lease::ScriptLease;

/// The default reason when the enclosing `run` reports the lease as lost.
const DEFAULT_LOST_REASON: &str = "the outer run has lost it";

/// The minimum time that must remain on a lease. With less, the lease is renewed.
#[derive(Debug, Clone, Copy)]
pub(crate) enum MinRemaining {
    /// No minimum.
    Any,
    Left(Duration),
    /// About as much as a fresh renewal gives: three quarters of the TTL, to allow for latency.
    Renewed,
}

/// Asks the enclosing `run` for the remaining time. Returns `None` if no `run` responds about this lease.
pub(crate) async fn ask_outer_run(
    script_lease: &ScriptLease,
    required: MinRemaining,
    global: &Global,
    printer: Printer,
) -> Option<Result<Duration, Failure>> {
    let path = std::env::var_os("LEASE_SOCK").map(PathBuf::from).filter(|path| path.is_absolute())?;
    let query = Request { line: "GET /lease", body: None };
    let response = match client::send(&path, query, client::LOCAL_TIMEOUT).await {
        Ok(response) => response,
        Err(error) => {
            printer.debug(format_args!("LEASE_SOCK does not respond ({error}): querying the store"));
            return None;
        }
    };
    let is_same = |name: &Value, token: &Value| {
        *name == script_lease.name.as_str() && *token == script_lease.token.get()
    };
    let array = |key: &str| response[key].as_array().cloned().unwrap_or_default();
    // If the run holds several locks, the caller may name one of them or the whole set.
    let is_member = array("names").iter().zip(&array("tokens")).any(|(name, token)| is_same(name, token));
    if !is_member && !is_same(&response["name"], &response["token"]) {
        printer.debug("LEASE_SOCK belongs to another lease: querying the store");
        return None;
    }
    let left = match parse_response(script_lease, &response) {
        Ok(left) => left,
        Err(failure) => return Some(Err(failure)),
    };
    let min = match required {
        MinRemaining::Any => Duration::ZERO,
        MinRemaining::Left(min) => min,
        MinRemaining::Renewed => Duration::from_millis(response["ttl_ms"].as_u64().unwrap_or(0)) / 4 * 3,
    };
    if left >= min {
        return Some(Ok(left));
    }
    let body = json!({"token": response["token"], "left_ms": millis(min)});
    let renew = Request { line: "POST /renew", body: Some(&body) };
    // A renewal goes to the store, so allow for the store's timeout.
    let store_timeout =
        settings::config(global).and_then(|config| Ok(config.store(Some(script_lease.name.as_str()))?));
    let store_timeout =
        store_timeout.map_or(leasehold::config::DEFAULT_TIMEOUT, |choice| choice.timeout.value);
    match client::send(&path, renew, store_timeout + client::LOCAL_TIMEOUT).await {
        Ok(response) => Some(parse_response(script_lease, &response)),
        Err(error) => {
            let message = format!("the outer run does not respond: {error}");
            let failure = Failure::new(Code::UNREACHABLE, exit::UNAVAILABLE, message);
            Some(Err(failure.row("lease", format!("held, {} left", humanize(left)))))
        }
    }
}

/// Parses a response into the remaining time or a failure.
fn parse_response(script_lease: &ScriptLease, response: &Value) -> Result<Duration, Failure> {
    let left = Duration::from_millis(response["left_ms"].as_u64().unwrap_or(0));
    if response["state"] == "lost" || left.is_zero() {
        return Err(script_lease.lost_failure(response["reason"].as_str().unwrap_or(DEFAULT_LOST_REASON)));
    }
    let problem = &response["problem"];
    match (problem["code"].as_str().and_then(Code::find), problem["message"].as_str()) {
        (Some(code), Some(message)) => {
            let exit = problem["exit"].as_u64().and_then(|exit| u8::try_from(exit).ok()).unwrap_or(exit::BUG);
            let failure = Failure::new(code, exit, message);
            Err(failure.row("lease", format!("held, {} left", humanize(left))))
        }
        _ => Ok(left),
    }
}
