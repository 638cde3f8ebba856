//! `leasehold pause`, `resume` and `forget`: the commands that write and delete markers.

mod stores;

use std::time::Duration;

use leasehold::config::Pattern;
use leasehold::marks::{self, eviction_warning};
use leasehold::{Clock, Error, Leasehold, LockName, Marker, MarkerKind, MarkerOutcome, Note};
use serde_json::{Value, json};

use crate::args::Global;
use crate::books::{self, Make, Standing, Take};
use crate::failure::Failure;
use crate::human::{self, clock as on_a_clock, harmless, millis, quoted, utc, utc_minutes};
use crate::mark_args::{ForgetArgs, PauseArgs, ResumeArgs};
use crate::options::Once;
use crate::talk::{Talk, print};
use crate::{exit, hold, list, settings, view};

const NOTHING_DONE: &str = "nothing was changed";

/// Describes a pause: `paused until .. by alice@web-1 ("..")`.
pub(crate) fn said(mark: &Marker, clock: &Clock) -> String {
    let note = note(mark).map_or_else(String::new, |note| format!(" ({note:?})"));
    harmless(&format!("paused until {} by {}{note}", until(mark.lasting, clock), by(mark)))
}

/// Returns who created the pause: `alice@web-1`.
pub(crate) fn by(mark: &Marker) -> String {
    let text: Value = serde_json::from_str(&mark.text).unwrap_or(Value::Null);
    text["by"].as_str().unwrap_or(&mark.by).to_owned()
}

/// Returns the pause's note, if any.
pub(crate) fn note(mark: &Marker) -> Option<String> {
    let text: Value = serde_json::from_str(&mark.text).ok()?;
    text["note"].as_str().map(str::to_owned)
}

/// Formats the end of a pause by this host's clock: `16:10Z`, with the date unless it is today.
pub(crate) fn until(lasting: Duration, clock: &Clock) -> String {
    let now = clock.wall_micros();
    let end = utc_minutes(now.saturating_add(millis(lasting).saturating_mul(1000))).unwrap_or_default();
    let today = utc_minutes(now).unwrap_or_default();
    match (end.split_once(' '), today.split_once(' ')) {
        (Some((day, time)), Some((today, _))) if day == today => time.to_owned(),
        _ => end,
    }
}

/// Converts a write error. `maybe` is the effect to report if the store may have applied the write.
fn failed(error: &Error, maybe: &str) -> Failure {
    hold::failure(error, if error.outcome_unknown() { maybe } else { NOTHING_DONE }, false)
}

/// The result of a pause in one store.
struct Paused {
    /// `None` if the holders could not be listed.
    held: Option<Vec<(String, String)>>,
    names: Vec<String>,
}

/// Pauses all matching locks for a given time. Current holders may finish.
pub(crate) async fn pause(args: PauseArgs, global: &Global, talk: Talk) -> Result<u8, Failure> {
    let PauseArgs { pattern, lasting, note } = args;
    let pattern = Pattern::parse(&pattern)?;
    let note = Note::parse(note.as_deref().unwrap_or_default())
        .map_err(|error| Failure::usage(leasehold::Code::VALUE, format!("--note: {error}")))?;
    let (clock, shown) = (Clock::system(), pattern.as_str());
    let ends = clock.now().after(lasting);
    let pause_in = async |client: &Leasehold| -> Result<Paused, Failure> {
        write_pause(client, &pattern, lasting, &note).await?;
        if let Some(warning) = eviction_warning(client, "pause").await {
            talk.warn(format_args!("{shown} may run while paused: {}", harmless(&warning)));
        }
        let held = held(client, &pattern).await.inspect_err(|error| {
            talk.warn(format_args!("{shown} is paused, but its holders could not be listed: {error}"));
        });
        let names = if held.is_ok() && !talk.json { known(client, &pattern).await } else { Vec::new() };
        Ok(Paused { held: held.ok(), names })
    };
    let (stores, paused) = stores::in_each(&pattern, "paused", global, talk, pause_in).await?;
    let held: Vec<_> = paused.iter().flat_map(|paused| paused.held.iter().flatten()).collect();
    let left = ends.since(clock.now());
    if talk.json {
        let end = utc(clock.wall_micros().saturating_add(millis(left).saturating_mul(1000)));
        let object = json!({
            "v": 1, "paused": shown, "until": end.unwrap_or_default(), "stores": stores,
            "held": held.iter().map(|(name, _)| name).collect::<Vec<_>>(),
            "held_complete": paused.iter().all(|paused| paused.held.is_some()),
        });
        print(&format!("{object}\n"));
    } else if talk.level >= 0 {
        let names: Vec<_> = paused.iter().flat_map(|paused| &paused.names).map(String::as_str).collect();
        let names =
            if names.is_empty() { String::new() } else { format!(": {}", harmless(&names.join(" "))) };
        let mut text =
            format!("paused {shown} until {}{names}\n{}", until(left, &clock), store_lines(&stores));
        for (_, line) in held {
            text.push_str(&format!("  {}; it may finish, but no new run will start\n", harmless(line)));
        }
        print(&text);
    }
    Ok(exit::OK)
}

/// Writes the pause, replacing an earlier one with the same pattern.
async fn write_pause(
    client: &Leasehold,
    pattern: &Pattern,
    lasting: Duration,
    note: &Note,
) -> Result<(), Failure> {
    let owner = client.owner();
    let text = json!({"v": 1, "by": format!("{}@{}", owner.user, owner.host), "note": note.text()});
    let (kind, name, key) = (MarkerKind::Pause, books::pauses(client)?, pattern.as_str().to_owned());
    let take = Take { kind, name: name.clone(), key: key.clone() };
    let mark =
        Marker { kind, name, key, by: owner.id(), text: text.to_string(), lasting, age: Duration::ZERO };
    let made = client.with_ledger(Make(mark.clone())).await;
    if made.map_err(|error| failed(&error, "it may or may not be paused; run this again"))?
        == MarkerOutcome::Made
    {
        return Ok(());
    }
    let taken = client.with_ledger(take).await;
    taken.map_err(|error| failed(&error, "the earlier pause may have ended; run this again"))?;
    let effect = "the earlier pause has ended, and the new one may be missing; run this again";
    client.with_ledger(Make(mark)).await.map(drop).map_err(|error| hold::failure(&error, effect, false))
}

/// Names the stores, if there are several.
fn store_lines(stores: &[String]) -> String {
    let several = stores.iter().filter(|_| stores.len() > 1);
    several.map(|store| format!("  in {}\n", human::store(store))).collect()
}

/// Returns the known locks that a wildcard pattern matches.
async fn known(client: &Leasehold, pattern: &Pattern) -> Vec<String> {
    if pattern.prefix() == pattern.as_str() {
        return Vec::new();
    }
    // The pause is in effect even if listing fails.
    let names = list::names(client, std::slice::from_ref(pattern), true).await.unwrap_or_default();
    names.iter().map(|full| view::typed(client, full.as_str()).to_owned()).collect()
}

/// Returns the name and a description of each matching lock that is held.
async fn held(client: &Leasehold, pattern: &Pattern) -> leasehold::Result<Vec<(String, String)>> {
    let mut held = Vec::new();
    // Listing scans the whole store on Redis, which a plain name does not need.
    let names: Vec<String> = if pattern.prefix() == pattern.as_str() {
        LockName::parse(pattern.as_str()).iter().map(ToString::to_string).collect()
    } else {
        let listed = client.list(pattern.prefix()).await?;
        listed.iter().map(|full| view::typed(client, full.as_str()).to_owned()).collect()
    };
    for name in names.iter().filter(|name| pattern.matches(name)) {
        let snapshot = client.inspect(name.as_str()).await?;
        if let Some(holder) = snapshot.holders.first().and_then(|entry| view::holder(client, entry)) {
            let line = format!("{name} is held by {} ({})", holder.host, on_a_clock(holder.held));
            held.push((name.to_owned(), line));
        }
    }
    Ok(held)
}

/// Ends a pause.
pub(crate) async fn resume(args: ResumeArgs, global: &Global, talk: Talk) -> Result<u8, Failure> {
    let pattern = Pattern::parse(&args.pattern)?;
    let shown = pattern.as_str();
    let resume_in = async |client: &Leasehold| -> Result<(bool, Vec<Marker>), Failure> {
        let (kind, name) = (MarkerKind::Pause, books::pauses(client)?);
        let stood = client.with_ledger(Take { kind, name: name.clone(), key: shown.to_owned() }).await;
        let stood =
            stood.map_err(|error| failed(&error, "the pause may or may not have ended; run this again"))?;
        let rest = client.read_ledger(Standing { kind, name }).await.unwrap_or_else(|error| {
            talk.warn(format_args!("other pauses may still cover {shown}; they could not be read: {error}"));
            Vec::new()
        });
        Ok((stood, rest))
    };
    let (stores, resumed) = stores::in_each(&pattern, "resumed", global, talk, resume_in).await?;
    let stood = resumed.iter().any(|(stood, _)| *stood);
    if talk.json {
        print(&format!("{}\n", json!({"v": 1, "resumed": shown, "was_paused": stood, "stores": stores})));
    } else if talk.level >= 0 {
        let mut text =
            if stood { format!("resumed {shown}\n") } else { format!("{shown} has no pause of its own\n") };
        text.push_str(&store_lines(&stores));
        for mark in resumed.iter().flat_map(|(_, rest)| rest) {
            text.push_str(&format!("  {} is still {}\n", harmless(&mark.key), said(mark, &Clock::system())));
        }
        print(&text);
    }
    Ok(exit::OK)
}

/// Deletes a `--once` marker.
pub(crate) async fn forget(args: ForgetArgs, global: &Global, talk: Talk) -> Result<u8, Failure> {
    let ForgetArgs { name, once, once_key, tz } = args;
    let name = settings::name(&name, global.raw_name)?;
    let config = settings::config(global)?;
    let Some(once) = Once::of(once.or(once_key), tz, &config.lock(name.as_str()))? else {
        return Err(Failure::usage(
            leasehold::Code::VALUE,
            "nothing to forget: --once is not given, and no rule sets it",
        )
        .hint(format!("leasehold forget {} --once daily", quoted(name.as_str().as_ref())))
        .also("use the same --once and --tz as the run"));
    };
    let (client, store) = hold::connect(&config, Some(name.as_str()), NOTHING_DONE, talk).await?;
    let slot = once.slot(Clock::system().wall_micros());
    let stood = marks::forget(&client, &books::full(&client, &name)?, &slot).await;
    let stood = stood
        .map_err(|error| failed(&error, "the marker may or may not have been removed; run this again"))?;
    let slot = slot.key();
    let marker = Standing { kind: MarkerKind::Once, name: books::full(&client, &name)? };
    // Only for a hint: the period or zone may differ from the run's.
    let others =
        if stood || talk.json { Vec::new() } else { client.read_ledger(marker).await.unwrap_or_default() };
    if talk.json {
        print(&format!("{}\n", json!({"v": 1, "name": name.as_str(), "slot": slot, "was_done": stood})));
    } else if talk.level >= 0 {
        print(&if stood {
            // "on" a date, "for" any other slot or key.
            let when = if slot.parse::<jiff::civil::Date>().is_ok() { "on" } else { "for" };
            format!("forgot that {name} was done {when} {slot}; the next run will run it\n")
        } else {
            let newest = others.first().map_or_else(String::new, |mark| {
                format!(
                    "  its newest marker is {}; give the same --once and --tz as the run\n",
                    harmless(&mark.key)
                )
            });
            format!("{name} is not marked as done for {slot}; there was nothing to forget\n{newest}")
        });
    }
    hold::close(client, store.timeout.value, talk).await;
    Ok(exit::OK)
}
