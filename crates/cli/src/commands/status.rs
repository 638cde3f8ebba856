//! `leasehold status`: prints one lock in detail. Data goes to stdout and messages to stderr.

use std::time::Duration;

use leasehold::config::{Config, Pattern, exact};
use leasehold::{Clock, Entry, Leasehold, Snapshot};

use crate::advice::{self, Advice};
use crate::args::{Global, StatusArgs};
use crate::books;
use crate::failure::{Failure, rows_at};
use crate::human::{self, clock as on_a_clock, harmless, rough};
use crate::options::Once;
use crate::talk::{Talk, print};
use crate::view::{self, State, reserved};
use crate::{exit, hold, look_beside, settings, watch};

/// The column where row values start.
const COLUMN: usize = 10;

pub(crate) const NOTHING_SHOWN: &str = "the state of the locks is unknown";

/// Opens the store. Returns the client and the timeout for closing it.
pub(crate) async fn open(
    config: &Config,
    name: Option<&str>,
    talk: Talk,
) -> Result<(Leasehold, Duration), Failure> {
    let (client, choice) = hold::connect(config, name, NOTHING_SHOWN, talk).await?;
    Ok((client, choice.timeout.value))
}

/// Opens the store of these patterns, or the default store if they differ. Names any other store that may
/// have matches.
pub(crate) async fn open_matching(
    config: &Config,
    patterns: &[Pattern],
    talk: Talk,
) -> Result<(Leasehold, Duration), Failure> {
    let shared = in_one_store(config, patterns)?;
    let name = patterns.first().filter(|_| shared).map(Pattern::as_str);
    let (client, choice) = hold::connect(config, name, NOTHING_SHOWN, talk).await?;
    for (rule, other) in config.rule_stores() {
        let in_scope = patterns.is_empty() || patterns.iter().any(|pattern| watch::meet(pattern, &rule));
        // A later rule may override it for everything that was asked for.
        let decided = shared && !patterns.is_empty() && patterns.iter().all(watch::is_name);
        let other = match other {
            _ if !in_scope || decided => continue,
            Ok(other) if other.url == choice.url => continue,
            Ok(other) => format!("the store {}", other.name.clone().unwrap_or_else(|| other.to_string())),
            Err(error) => format!("a store that cannot be used ({})", error.message),
        };
        let rule = human::quoted(rule.as_str().as_ref());
        talk.notice(
            "",
            format_args!("locks that match {rule} are in {other} and are not shown; query {rule} separately"),
        );
    }
    Ok((client, choice.timeout.value))
}

/// Whether the configuration selects the same store for all of these patterns.
pub(crate) fn in_one_store(config: &Config, patterns: &[Pattern]) -> Result<bool, Failure> {
    let urls = patterns.iter().map(|pattern| config.store(Some(pattern.as_str())).map(|choice| choice.url));
    let urls: Vec<_> = urls.collect::<Result<_, _>>()?;
    Ok(urls.windows(2).all(|pair| pair[0] == pair[1]))
}

/// Runs `status`. Exits with 0 if the lock is taken, 1 if it is free, or 2 if it is paused.
pub(crate) async fn status(args: StatusArgs, global: &Global, talk: Talk) -> Result<u8, Failure> {
    let name = settings::name(&args.name, global.raw_name)?;
    let config = settings::config(global)?;
    let (client, timeout) = open(&config, Some(name.as_str()), talk).await?;
    let clock = Clock::system();
    let asked = clock.now();
    let snapshot =
        client.inspect(&name).await.map_err(|error| hold::failure(&error, NOTHING_SHOWN, false))?;
    let took = clock.now().since(asked);
    let beside = books::look(&client, &name, None, true)
        .await
        .map_err(|error| hold::failure(&error, NOTHING_SHOWN, false))?;
    let rules = config.lock(name.as_str());
    let once = Once::new(None, None, &rules)?;
    let state = State::with(&snapshot, &beside);
    let waiting_for = if talk.level < 0 { None } else { reserved::waiting_for(&client, &snapshot).await };
    if talk.level < 0 {
        // With `-q`, the exit code is the only output.
    } else if talk.json {
        print(&format!(
            "{}\n",
            view::object(&client, &snapshot, &beside, once.as_ref(), waiting_for.is_some())
        ));
    } else {
        let limit = rules.overdue.map(|limit| limit.value);
        let mut more = Vec::new();
        more.extend(
            waiting_for
                .map(|other| ("reserved", format!("its command has not started: it is waiting for {other}"))),
        );
        if snapshot.holders.is_empty() && snapshot.closed.is_some() {
            more.push((
                "hint",
                format!("{}   ends the cooldown", settings::command(global, &["break", name.as_str()])),
            ));
        }
        more.extend(look_beside::rows(&beside, once.as_ref(), limit, &clock));
        let advice = Advice::of(&advice::good_runs(&client, &name).await);
        more.extend(advice.map(|advice| ("advice", advice.text())));
        print(&format!("{}\n", in_full(&client, &snapshot, state, more, took)));
    }
    let code = match state {
        State::Free => exit::FREE,
        State::Paused => exit::PAUSED,
        _ => exit::OK,
    };
    hold::close(client, timeout, talk).await;
    Ok(code)
}

fn in_full(
    client: &Leasehold,
    snapshot: &Snapshot,
    state: State,
    more: Vec<(&'static str, String)>,
    took: Duration,
) -> String {
    let name = view::typed(client, snapshot.name.as_str());
    let mut text = format!("{name:46} {}", state.word().to_uppercase());
    if let Some((token, entry)) = snapshot.holders.first().and_then(|entry| Some((entry.token?, entry))) {
        text.push_str(&format!("   token {token}   {}", rough(entry.age)));
    }
    let mut rows: Vec<(&str, String)> = Vec::new();
    for entry in &snapshot.holders {
        if view::is_foreign(entry) {
            rows.extend(foreign(entry));
            continue;
        }
        let owner = &entry.owner;
        let note = entry.note.text().map_or_else(String::new, |note| format!(" · {note:?}"));
        rows.push((
            "holder",
            format!("{} · {} · pid {} · {}{note}", owner.host, owner.user, owner.pid, owner.program),
        ));
        let (renewed, left) = (rough(entry.renewed), rough(entry.left));
        let times = if entry.renewals == 1 { "time" } else { "times" };
        let renewed = match entry.renewals {
            // Not every store counts renewals. The first one is due after a third of the TTL.
            0 if entry.age > entry.renewed + entry.ttl / 4 => format!("renewed {renewed} ago"),
            0 => format!("acquired {renewed} ago"),
            renewals => format!("renewed {renewed} ago ({renewals} {times})"),
        };
        let cap = if view::caps_ttl(client) { format!(" ({})", view::TTL_CAP) } else { String::new() };
        rows.push(("lease", format!("{}, {renewed}, {left} left{cap}", exact(entry.ttl))));
    }
    if let Some(closed) = &snapshot.closed {
        let why = closed.note.text().map_or_else(String::new, |note| format!(" · {note:?}"));
        rows.push(("cooldown", format!("for another {} by {}{why}", rough(closed.left), closed.by.host)));
    }
    if !snapshot.waiters.is_empty() {
        let waiters = snapshot.waiters.iter().enumerate();
        let waiters = waiters
            .map(|(index, entry)| format!("{}. {} {}", index + 1, entry.owner.host, on_a_clock(entry.age)));
        let waiters: Vec<_> = waiters.collect();
        rows.push(("waiting", format!("{}     {}", waiters.len(), waiters.join("   "))));
    }
    rows.extend(more);
    let (store, scope) = (human::store(client.store()), view::scope(client.capabilities().reach));
    let millis = took.as_secs_f64() * 1000.0;
    rows.push(("store", format!("{store} · {scope}-wide · responded in {millis:.1} ms")));
    let rows: Vec<_> = rows.into_iter().map(|(label, text)| (label, harmless(&text))).collect();
    text.push_str(&rows_at(COLUMN, rows.iter().map(|(label, text)| (*label, text))));
    text
}

/// Returns the rows for a third-party holder, of which only the stored value is known.
fn foreign(entry: &Entry) -> [(&'static str, String); 2] {
    let lease = if entry.never_ends() {
        "no expiry: it stays until it is deleted; check whether its holder is alive".to_owned()
    } else {
        format!("{} left", rough(entry.left))
    };
    [("holder", format!("a third-party client, identified by {:?}", entry.owner.tag)), ("lease", lease)]
}
