//! Checks or renews a lease through the enclosing `run`.

use std::path::PathBuf;
use std::time::Duration;

use leasehold::Code;
use serde_json::{Value, json};

use super::client::{self, Question};
use crate::context::global::Global;
use crate::context::settings;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::format::{millis, rough};
use crate::output::printer::Talk;
use crate::runner::script_lease::Held;

/// The default reason when the enclosing `run` reports the lease as lost.
const GONE: &str = "the outer run has lost it";

/// The minimum time that must remain on a lease. With less, the lease is renewed.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Least {
    /// No minimum.
    Any,
    Left(Duration),
    /// About as much as a fresh renewal gives: three quarters of the TTL, to allow for latency.
    Renewed,
}

/// Asks the enclosing `run` for the remaining time. Returns `None` if no `run` responds about this lease.
pub(crate) async fn of_the_run(
    held: &Held,
    wanted: Least,
    global: &Global,
    talk: Talk,
) -> Option<Result<Duration, Failure>> {
    let path = std::env::var_os("LEASE_SOCK").map(PathBuf::from).filter(|path| path.is_absolute())?;
    let look = Question { line: "GET /lease", details: None };
    let answer = match client::ask(&path, look, client::SOON).await {
        Ok(answer) => answer,
        Err(error) => {
            talk.explain(format_args!("LEASE_SOCK does not respond ({error}): querying the store"));
            return None;
        }
    };
    let is = |name: &Value, token: &Value| *name == held.name.as_str() && *token == held.token.get();
    let each = |key: &str| answer[key].as_array().cloned().unwrap_or_default();
    // If the run holds several locks, the caller may name one of them or the whole set.
    let one = each("names").iter().zip(&each("tokens")).any(|(name, token)| is(name, token));
    if !one && !is(&answer["name"], &answer["token"]) {
        talk.explain("LEASE_SOCK belongs to another lease: querying the store");
        return None;
    }
    let left = match understood(held, &answer) {
        Ok(left) => left,
        Err(failure) => return Some(Err(failure)),
    };
    let least = match wanted {
        Least::Any => Duration::ZERO,
        Least::Left(least) => least,
        Least::Renewed => Duration::from_millis(answer["ttl_ms"].as_u64().unwrap_or(0)) / 4 * 3,
    };
    if left >= least {
        return Some(Ok(left));
    }
    let details = json!({"token": answer["token"], "left_ms": millis(least)});
    let renew = Question { line: "POST /renew", details: Some(&details) };
    // A renewal goes to the store, so allow for the store's timeout.
    let silence = settings::config(global).and_then(|config| Ok(config.store(Some(held.name.as_str()))?));
    let silence = silence.map_or(leasehold::config::DEFAULT_TIMEOUT, |choice| choice.timeout.value);
    match client::ask(&path, renew, silence + client::SOON).await {
        Ok(answer) => Some(understood(held, &answer)),
        Err(error) => {
            let message = format!("the outer run does not respond: {error}");
            let failure = Failure::new(Code::UNREACHABLE, exit::UNAVAILABLE, message);
            Some(Err(failure.row("lease", format!("held, {} left", rough(left)))))
        }
    }
}

/// Parses a response into the remaining time or a failure.
fn understood(held: &Held, answer: &Value) -> Result<Duration, Failure> {
    let left = Duration::from_millis(answer["left_ms"].as_u64().unwrap_or(0));
    if answer["state"] == "lost" || left.is_zero() {
        return Err(held.gone(answer["reason"].as_str().unwrap_or(GONE)));
    }
    let problem = &answer["problem"];
    match (problem["code"].as_str().and_then(Code::find), problem["message"].as_str()) {
        (Some(code), Some(message)) => {
            let exit = problem["exit"].as_u64().and_then(|exit| u8::try_from(exit).ok()).unwrap_or(exit::BUG);
            let failure = Failure::new(code, exit, message);
            Err(failure.row("lease", format!("held, {} left", rough(left))))
        }
        _ => Ok(left),
    }
}
