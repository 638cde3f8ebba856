//! `leasehold list`: prints one line per lock.

use std::cell::Cell;
use std::str::FromStr;

use clap::Args;
use leasehold::config::Pattern;
use leasehold::{ConfigError, Leasehold, Owner};
use leasehold_query::listing::{ListedLock, Listing, Request, SortOrder, is_stale, row, sort};
use leasehold_query::view;
use leasehold_query::{format, json};

use crate::context::connect::{self, open_read_only, select_store};
use crate::context::global::Global;
use crate::context::settings;
use crate::context::value_parsers::invalid_choice;
use crate::output::error::Failure;
use crate::output::printer::{Printer, print};
use crate::output::table::{Shrink, fitted};
use crate::output::{exit, progress};

pub(crate) const LIST_HELP: &str = "\
A narrow terminal gets fewer columns. A pipe gets them all.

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
    #[arg(long, value_name = "held|left|wait|name", value_parser = SortOrder::from_str)]
    pub(crate) sort: Option<SortOrder>,
    /// name: print only the names, for xargs
    #[arg(short, long, value_name = "name", value_parser = OutputFormat::from_str)]
    pub(crate) output: Option<OutputFormat>,
}

/// An alternative output format of `list`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OutputFormat {
    Name,
}

impl FromStr for OutputFormat {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        match text {
            "name" => Ok(Self::Name),
            _ => Err(invalid_choice(text, "write name; --json prints everything")),
        }
    }
}

/// Lists the matching locks. By default, these are the locks in use.
pub(crate) async fn list(args: ListArgs, global: &Global, printer: Printer) -> Result<u8, Failure> {
    let patterns: Result<Vec<_>, _> = args.patterns.iter().map(|text| Pattern::parse(text)).collect();
    let patterns = patterns?;
    let config = settings::config(global)?;
    let (client, source) =
        open_read_only(&config, select_store(&config, &patterns, printer)?, printer).await?;
    let has_footer = printer.info_enabled() && !printer.json && args.output.is_none();
    let request = Request {
        patterns: &patterns,
        with_free: args.all,
        with_markers: printer.json,
        with_total: has_footer,
    };
    let counts = Cell::new(None);
    let describe = || match counts.get() {
        None => "searching the store for locks".to_owned(),
        Some((read, all)) => format!("reading locks: {read} of {all}"),
    };
    let read = Listing::read(&client, &config, &request, |read, all| counts.set(Some((read, all))));
    let Listing { mut locks, total, unreadable } =
        progress::show(printer, describe, read).await.map_err(connect::listing_failure)?;
    unreadable.iter().for_each(|error| printer.warn(error));
    locks.retain(|lock| is_selected(lock, &args, client.owner()));
    sort(&mut locks, args.sort.unwrap_or_default());
    if printer.json {
        let lines = locks.iter().map(|lock| json::line(&lock.status(&client)));
        print(&lines.collect::<String>());
    } else if args.output == Some(OutputFormat::Name) {
        let names = locks.iter().map(|lock| view::short_name(&client, lock.snapshot.name.as_str()));
        print(&names.map(|name| format!("{name}\n")).collect::<String>());
    } else {
        print(&table(&client, &locks));
        if has_footer {
            let all = total.max(locks.len());
            let count =
                if all == locks.len() { all.to_string() } else { format!("{} of {all}", locks.len()) };
            let noun = if all == 1 { "lock" } else { "locks" };
            let hint = if args.all { "" } else { " · --all includes free locks with history" };
            let cap = if view::caps_ttl(&client) { format!(" · {}", view::TTL_CAP) } else { String::new() };
            printer.info(format_args!("{count} {noun} · {}{hint}{cap}", format::store(&source.store)));
        }
    }
    connect::close(client, source.timeout, printer).await;
    Ok(exit::OK)
}

fn table(client: &Leasehold, locks: &[ListedLock]) -> String {
    let header = ["NAME", "STATE", "HOLDER", "HELD", "LEFT", "WAIT", "TOKEN", "LAST OK", "NOTE"];
    let steps = [
        Shrink::Below("NOTE", ""),
        Shrink::Hide("LAST OK"),
        Shrink::Hide("TOKEN"),
        Shrink::Below("HOLDER", "by "),
    ];
    fitted(header, locks.iter().map(|lock| row(client, lock)).collect(), &steps)
}

pub(crate) fn is_selected(lock: &ListedLock, args: &ListArgs, me: &Owner) -> bool {
    let ListedLock { snapshot, ledger_state, .. } = lock;
    let any_owner = |predicate: &dyn Fn(&Owner) -> bool| {
        snapshot.holders.iter().chain(&snapshot.waiters).any(|entry| predicate(&entry.owner))
    };
    (!args.stale || is_stale(snapshot, ledger_state.history.median_duration()))
        && (!args.mine || any_owner(&|owner| owner.user == me.user && owner.host == me.host))
        && args.host.as_ref().is_none_or(|host| any_owner(&|owner| owner.host == *host))
}
