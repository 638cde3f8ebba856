//! Finds, inspects and sorts the locks that `list` and `top` show.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::str::FromStr;
use std::time::Duration;

use leasehold::config::{Config, Pattern};
use leasehold::{Code, ConfigError, Error, Leasehold, LockName, MarkerKind, RecordId, Snapshot};

use crate::context::connect::{self, NOTHING_SHOWN};
use crate::context::value_parsers::not_a_choice;
use crate::output::error::Failure;
use crate::output::format::{self, ago, clock as on_a_clock, rough};
use crate::output::printer::Talk;
use crate::query::ledger::{self, Look, Records, Standing};
use crate::query::once::Once;
use crate::query::view::{self, State, ledger_rows};
use crate::query::{pauses, reservation};

/// A lock is stale once it has been held this many times its usual duration, plus `AND_MORE`.
const FAR_LONGER: u32 = 3;
/// Extra time allowed, so that very short jobs do not look stale.
const AND_MORE: Duration = Duration::from_secs(5);

/// The sort order of `list`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Order {
    Held,
    Left,
    Wait,
    #[default]
    Name,
}

impl FromStr for Order {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        match text {
            "held" => Ok(Self::Held),
            "left" => Ok(Self::Left),
            "wait" => Ok(Self::Wait),
            "name" => Ok(Self::Name),
            _ => Err(not_a_choice(text, "write held, left, wait or name")),
        }
    }
}

/// A lock's snapshot, with its pause, markers and history.
pub(crate) struct Shown {
    pub(crate) snapshot: Snapshot,
    pub(crate) beside: Look,
    pub(crate) once: Option<Once>,
    /// The lock that its holder still waits for, if this one is only reserved.
    pub(crate) waiting_for: Option<String>,
}

/// Inspects all matching locks.
pub(crate) async fn look(
    client: &Leasehold,
    config: &Config,
    patterns: &[Pattern],
    all: bool,
    talk: Talk,
) -> Result<Vec<Shown>, Failure> {
    let failed = |error: &Error| connect::failure(error, NOTHING_SHOWN, false);
    let mut shown = Vec::new();
    let mut names = names(client, patterns, all).await.map_err(|error| failed(&error))?;
    names.extend(paused(client, patterns).await.map_err(|error| failed(&error))?);
    for full in names {
        let name = view::typed(client, full.as_str());
        let snapshot = match client.inspect(name).await {
            Ok(snapshot) => snapshot,
            // Foreign data under one name must not hide the other locks.
            Err(error) if error.code() == Code::FOREIGN => {
                talk.warn(&error);
                continue;
            }
            Err(error) => return Err(failed(&error)),
        };
        let beside = ledger::look_at(client, &full).await.map_err(|error| failed(&error))?;
        let once = Once::new(None, None, &config.lock(name))?;
        let waiting_for = reservation::waiting_for(client, &snapshot).await;
        shown.push(Shown { snapshot, beside, once, waiting_for });
    }
    Ok(shown)
}

/// Returns the full names of the matching locks in use. With `all`, adds locks that appear in the history.
pub(crate) async fn names(
    client: &Leasehold,
    patterns: &[Pattern],
    all: bool,
) -> leasehold::Result<BTreeSet<LockName>> {
    let mut names = BTreeSet::new();
    let prefixes: BTreeSet<&str> = if patterns.is_empty() {
        BTreeSet::from([""])
    } else {
        patterns.iter().map(Pattern::prefix).collect()
    };
    for prefix in prefixes {
        names.extend(client.list(prefix).await?);
    }
    if all {
        let newest = Records { name: None, after: RecordId(0), most: ledger::ALL };
        match client.read_ledger(newest).await {
            Ok(records) => {
                // `doctor` writes a record to test that it can; that is no lock.
                let records =
                    records.into_iter().filter(|(_, record)| record.text != r#"{"event":"doctor"}"#);
                names.extend(records.map(|(_, record)| record.name));
            }
            // A store with no ledger does not remember free locks.
            Err(Error::Unsupported(_)) => {}
            Err(error) => return Err(error),
        }
    }
    names.retain(|full| {
        view::within(client, full.as_str())
            .is_some_and(|name| patterns.is_empty() || patterns.iter().any(|pattern| pattern.matches(name)))
    });
    Ok(names)
}

/// Returns the matching locks that are paused by exact name. They may never have been used.
async fn paused(client: &Leasehold, patterns: &[Pattern]) -> leasehold::Result<Vec<LockName>> {
    let standing = Standing { kind: MarkerKind::Pause, name: ledger::pauses(client)? };
    let marks = match client.read_ledger(standing).await {
        Err(Error::Unsupported(_)) => return Ok(Vec::new()),
        marks => marks?,
    };
    let is_name = |key: &str| Pattern::parse(key).is_ok_and(|pattern| pattern.prefix() == key);
    let is_asked_for = |key: &str| patterns.is_empty() || patterns.iter().any(|pattern| pattern.matches(key));
    let keys = marks.iter().map(|mark| mark.key.as_str()).filter(|key| is_name(key) && is_asked_for(key));
    keys.map(|key| Ok(ledger::full(client, &LockName::parse(key)?)?)).collect()
}

impl Shown {
    fn held(&self) -> Option<Duration> {
        self.snapshot.holders.first().map(|entry| entry.age)
    }

    fn left(&self) -> Option<Duration> {
        let Self { snapshot, beside, .. } = self;
        let shut = snapshot.closed.as_ref().map(|closed| closed.left);
        let held = snapshot.holders.first().map(|entry| entry.left);
        held.or(beside.paused.as_ref().map(|mark| mark.lasting)).or(shut)
    }

    /// Returns who paused the lock or started its cooldown, and how long ago if that is known.
    fn shut_by(&self) -> Option<(String, Option<Duration>)> {
        let Self { snapshot, beside, .. } = self;
        let paused = beside.paused.as_ref().map(|mark| (pauses::by(mark), Some(mark.age)));
        paused.or(snapshot.closed.as_ref().map(|closed| (closed.by.host.clone(), None)))
    }
}

/// Returns whether a renewal is late or the lock has been held far longer than usual.
pub(crate) fn is_stale(snapshot: &Snapshot, usual: Option<Duration>) -> bool {
    let limit = usual.map(|usual| usual * FAR_LONGER + AND_MORE);
    matches!(State::of(snapshot), State::Suspect | State::Expired)
        || limit.is_some_and(|limit| snapshot.holders.iter().any(|entry| entry.age > limit))
}

/// Sorts the locks. They arrive in name order, which the stable sort keeps for ties.
pub(crate) fn sort(shown: &mut [Shown], order: Order) {
    match order {
        Order::Name => {}
        Order::Held => shown.sort_by_key(|lock| Reverse(lock.held())),
        Order::Left => shown.sort_by_key(|lock| lock.left().unwrap_or(Duration::MAX)),
        Order::Wait => shown.sort_by_key(|lock| Reverse(lock.snapshot.waiters.len())),
    }
}

/// Returns the table cells for a lock.
pub(crate) fn row(client: &Leasehold, lock: &Shown) -> [String; 9] {
    let Shown { snapshot, beside, .. } = lock;
    let entry = snapshot.holders.first();
    let first = entry.and_then(|entry| view::holder(client, entry));
    let stranger = entry.filter(|entry| view::is_foreign(entry)).map(|entry| entry.owner.host.clone());
    let shut = if entry.is_none() { lock.shut_by() } else { None };
    let dash = || "-".to_owned();
    let more = snapshot.holders.len().saturating_sub(1);
    let more = if more == 0 { String::new() } else { format!(" +{more}") };
    let state = State::with(snapshot, beside);
    let note = match entry {
        // A lease is renewed after a third of its TTL.
        Some(entry) if state == State::Suspect => {
            Some(format!("renewal is {} late", rough(entry.renewed.saturating_sub(entry.ttl / 3))))
        }
        Some(entry) => {
            let reserved = lock
                .waiting_for
                .as_ref()
                .map(|other| format::harmless(&format!("reserved: waiting for {other}")));
            reserved.or_else(|| entry.note.text().map(|note| format!("{note:?}")))
        }
        None => ledger_rows::note(snapshot, beside),
    };
    [
        view::typed(client, snapshot.name.as_str()).to_owned(),
        state.shown(),
        first
            .as_ref()
            .map(|holder| format!("{}/{}{more}", holder.host, holder.pid))
            .or(stranger)
            .or(shut.as_ref().map(|(by, _)| by.clone()))
            .unwrap_or_else(dash),
        first
            .as_ref()
            .map(|holder| holder.held)
            .or(shut.and_then(|(_, since)| since))
            .map_or_else(dash, on_a_clock),
        match lock.left() {
            Some(Duration::MAX) => "never".to_owned(),
            left => left.map_or_else(dash, on_a_clock),
        },
        snapshot.waiters.len().to_string(),
        first.as_ref().map_or_else(dash, |holder| holder.token.to_string()),
        beside.history.ok.as_ref().map_or_else(dash, |good| ago(good.ago)),
        note.unwrap_or_default(),
    ]
}
