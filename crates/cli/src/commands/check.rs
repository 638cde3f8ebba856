//! `leasehold check`: checks that a lease is still held. Asks the enclosing `run`, or else the store.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use leasehold::Error;
use leasehold::config::parse_duration;
use schemars::JsonSchema;
use serde::Serialize;

use crate::context::connect;
use crate::context::global::Global;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::format::{millis, rough};
use crate::output::json::{self, FencingToken, V1, Version};
use crate::output::printer::{Talk, print};
use crate::query::view;
use crate::runner::control::lease_check::{Least, of_the_run};
use crate::runner::script_lease::Held;

pub(crate) const CHECK_HELP: &str = "\
Exit code: 0 still held · 79 the lease was lost · 69 the store is unreachable

Use it under `leasehold run`, or after eval of `leasehold acquire --print sh`:
  for f in *.csv; do
    leasehold check --left 30s || exit 1     renews if less than 30s is left
    load \"$f\"
  done";

#[derive(Debug, Clone, Args)]
pub(crate) struct CheckArgs {
    /// The lock [default: LEASE_NAME]
    pub(crate) name: Option<OsString>,
    /// Renew the lease if less than this much time is left
    #[arg(long, value_name = "DUR", value_parser = parse_duration)]
    pub(crate) left: Option<Duration>,
}

/// The lease, if it is still held. Otherwise the command prints an error.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct CheckOutput<'a> {
    v: Version,
    /// The lock name, without its namespace.
    name: &'a str,
    #[schemars(with = "Option<FencingToken>")]
    token: FencingToken,
    /// The time left on the lease.
    left_ms: u64,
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
        let (name, token) = (held.name.as_str(), held.token.into());
        print(&json::line(&CheckOutput { v: V1, name, token, left_ms: millis(left) }));
    }
    talk.explain(format_args!("{}: held, {} left", held.name, rough(left)));
    Ok(exit::OK)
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
    connect::close(client, timeout, talk).await;
    answer
}
