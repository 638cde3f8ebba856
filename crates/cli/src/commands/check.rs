//! `leasehold check`: checks that a lease is still held. Asks the enclosing `run`, or else the store.

use std::path::PathBuf;
use std::time::Duration;

use leasehold::{Code, Error};
use serde_json::{Value, json};

use crate::args::Global;
use crate::ask::{self, Question};
use crate::failure::Failure;
use crate::human::{millis, rough};
use crate::script::Held;
use crate::script_args::CheckArgs;
use crate::talk::{Talk, print};
use crate::{exit, hold, settings, view};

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

/// Runs `check`. Exits with 0 if the lease is held, or 79 if it is not.
pub(crate) async fn check(args: CheckArgs, global: &Global, talk: Talk) -> Result<u8, Failure> {
    let CheckArgs { name, left: least } = args;
    let held = Held::new(name.as_ref(), global.raw_name)?;
    let wanted = least.map_or(Least::Any, Least::Left);
    let answer = match of_the_run(&held, wanted, global, talk).await {
        Some(answer) => answer,
        None => of_the_store(&held, least, global, talk).await,
    };
    let left = answer?;
    if talk.json {
        let (name, token) = (held.name.as_str(), held.token.get());
        print(&format!("{}\n", json!({"v": 1, "name": name, "token": token, "left_ms": millis(left)})));
    }
    talk.explain(format_args!("{}: held, {} left", held.name, rough(left)));
    Ok(exit::OK)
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
    let answer = match ask::ask(&path, look, ask::SOON).await {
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
    match ask::ask(&path, renew, silence + ask::SOON).await {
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

async fn of_the_store(
    held: &Held,
    least: Option<Duration>,
    global: &Global,
    talk: Talk,
) -> Result<Duration, Failure> {
    let (client, timeout) = held.open(global, talk).await?;
    let answer = async {
        let (clock, asked) = (client.clock(), client.clock().now());
        let snapshot = client.inspect(&held.name).await.map_err(|error| held.failed(&error))?;
        let entry = snapshot.holders.iter().find(|entry| entry.token == Some(held.token));
        // Use the store's verdict without a margin. Otherwise a lease reported as lost could still be
        // renewed.
        let Some(entry) = entry.filter(|entry| !entry.left.is_zero()) else {
            return Err(held.missing(&client).await);
        };
        // Count the remaining time from before the request, minus a margin for clock drift.
        let slow = entry.ttl / 100 + Duration::from_millis(2);
        let left = entry.left.saturating_sub(slow).saturating_sub(clock.now().since(asked));
        let Some(least) = least.filter(|least| left < *least) else { return Ok(left) };
        let lease = held.resume(&client).await?;
        let ensured = lease.ensure(least).await.map_err(|error| match error {
            Error::Config(_) if view::caps_ttl(&client) => held.failed(&error).hint(view::TTL_CAP),
            error => held.failed(&error),
        });
        let left = lease.remaining();
        lease.keep();
        ensured.map(|()| left)
    };
    let answer = answer.await;
    hold::close(client, timeout, talk).await;
    answer
}
