//! `leasehold list`: prints one line per lock.

use std::str::FromStr;

use clap::Args;
use leasehold::config::Pattern;
use leasehold::{ConfigError, Leasehold, Owner};

use crate::context::connect::{self, open_matching};
use crate::context::global::Global;
use crate::context::settings;
use crate::context::value_parsers::not_a_choice;
use crate::output::error::Failure;
use crate::output::printer::{Talk, print};
use crate::output::table::columns;
use crate::output::{exit, format, json};
use crate::query::listing::{Order, Shown, is_stale, look, names, row, sort};
use crate::query::lock_status::LockStatus;
use crate::query::view;

pub(crate) const LIST_HELP: &str = "\
Examples:
  leasehold list                        all locks that have a holder or a waiter
  leasehold list 'order:*' stock        only the matching locks
  leasehold list --stale                only the locks that may be stuck
  leasehold list --mine -o name | xargs -n1 leasehold status
  leasehold list --json | jq .name";

#[derive(Debug, Clone, Args)]
pub(crate) struct ListArgs {
    /// Names or patterns; * matches any text
    pub(crate) patterns: Vec<String>,
    /// Only locks held far longer than usual, or with a late renewal
    #[arg(long)]
    pub(crate) stale: bool,
    /// Only locks you hold or wait for on this host
    #[arg(long)]
    pub(crate) mine: bool,
    /// Only locks held or waited for by the given host
    #[arg(long, value_name = "HOST")]
    pub(crate) host: Option<String>,
    /// Include recently used free locks
    #[arg(long)]
    pub(crate) all: bool,
    /// held: longest held first · left: first to expire · wait: most waiters · name [default]
    #[arg(long, value_name = "held|left|wait|name", value_parser = Order::from_str)]
    pub(crate) sort: Option<Order>,
    /// name: print only the names, for xargs
    #[arg(short, long, value_name = "name", value_parser = Shape::from_str)]
    pub(crate) output: Option<Shape>,
}

/// An alternative output format of `list`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    Name,
}

impl FromStr for Shape {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        match text {
            "name" => Ok(Self::Name),
            _ => Err(not_a_choice(text, "write name; --json prints everything")),
        }
    }
}

/// Lists the matching locks. By default, these are the locks in use.
pub(crate) async fn list(args: ListArgs, global: &Global, talk: Talk) -> Result<u8, Failure> {
    let patterns: Result<Vec<_>, _> = args.patterns.iter().map(|text| Pattern::parse(text)).collect();
    let patterns = patterns?;
    let config = settings::config(global)?;
    let (client, timeout) = open_matching(&config, &patterns, talk).await?;
    let mut shown = look(&client, &config, &patterns, args.all, talk).await?;
    shown.retain(|lock| is_asked_for(lock, &args, client.owner()));
    sort(&mut shown, args.sort.unwrap_or_default());
    if talk.json {
        let lines = shown.iter().map(|Shown { snapshot, beside, once, waiting_for }| {
            json::line(&LockStatus::new(&client, snapshot, beside, once.as_ref(), waiting_for.is_some()))
        });
        print(&lines.collect::<String>());
    } else if args.output == Some(Shape::Name) {
        let names = shown.iter().map(|lock| view::typed(&client, lock.snapshot.name.as_str()));
        print(&names.map(|name| format!("{name}\n")).collect::<String>());
    } else {
        print(&table(&client, &shown));
        if talk.told() {
            let all = names(&client, &[], args.all).await.map_or(0, |names| names.len()).max(shown.len());
            let count =
                if all == shown.len() { all.to_string() } else { format!("{} of {all}", shown.len()) };
            let locks = if all == 1 { "lock" } else { "locks" };
            let more = if args.all { "" } else { " · --all includes free locks with history" };
            let cap = if view::caps_ttl(&client) { format!(" · {}", view::TTL_CAP) } else { String::new() };
            talk.tell(format_args!("{count} {locks} · {}{more}{cap}", format::store(client.store())));
        }
    }
    connect::close(client, timeout, talk).await;
    Ok(exit::OK)
}

fn table(client: &Leasehold, shown: &[Shown]) -> String {
    let header = ["NAME", "STATE", "HOLDER", "HELD", "LEFT", "WAIT", "TOKEN", "LAST OK", "NOTE"];
    columns(header, shown.iter().map(|lock| row(client, lock)).collect())
}

pub(crate) fn is_asked_for(lock: &Shown, args: &ListArgs, me: &Owner) -> bool {
    let Shown { snapshot, beside, .. } = lock;
    let of = |is: &dyn Fn(&Owner) -> bool| {
        snapshot.holders.iter().chain(&snapshot.waiters).any(|entry| is(&entry.owner))
    };
    (!args.stale || is_stale(snapshot, beside.history.usual()))
        && (!args.mine || of(&|owner| owner.user == me.user && owner.host == me.host))
        && args.host.as_ref().is_none_or(|host| of(&|owner| owner.host == *host))
}
