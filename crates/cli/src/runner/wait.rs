//! Waits for a lease, showing progress and handling the signals that end the wait.

pub(crate) mod helper;

use std::sync::Arc;
use std::time::Duration;

use leasehold::config::{OnBusy, Wait, exact};
use leasehold::{BootTime, Busy, Clock, Code, Entry, Error, Holder, Leasehold, Snapshot};

use crate::context::leases::Leases;
use crate::context::observer::Listener;
use crate::context::store_activity;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::format::{clock as on_a_clock, harmless, ordinal, rough};
use crate::output::printer::Talk;
use crate::runner::plan::Plan;
use crate::runner::replace;
use crate::runner::report::Seen;
use crate::sys::signals::Signals;

/// When to print progress without a terminal: at these times, then every `PLAIN_AGAIN`.
const PLAIN: [Duration; 3] = [Duration::from_secs(2), Duration::from_secs(10), Duration::from_secs(60)];
const PLAIN_AGAIN: Duration = Duration::from_secs(300);
/// How often the progress line on a terminal is redrawn.
const FRAME: Duration = Duration::from_millis(250);
/// How often to poll the holder for that line, in frames.
const LOOK_EVERY: u32 = 8;
const SPINNER: [char; 8] = ['⠼', '⠴', '⠦', '⠧', '⠇', '⠏', '⠋', '⠙'];
/// The terminal width to assume if it is unknown.
const WIDTH: usize = 80;
/// Time allowed for looking up the holder after the wait times out. It is extended while the store keeps
/// responding.
const LAST_LOOK: Duration = Duration::from_millis(500);

/// How a wait ended.
pub(crate) enum Ended {
    /// Includes the previous holder, if one was seen.
    Held(Leases, Option<Seen>),
    Refused(Error),
    Signalled(i32),
}

/// Waits for the lease of a plan while showing progress.
pub(crate) async fn acquire(
    client: &Leasehold,
    plan: &Plan,
    acquire: impl Future<Output = Result<Leases, Error>>,
    signals: &mut Signals,
    listener: &Arc<Listener>,
    talk: Talk,
) -> Ended {
    let clock = Clock::system();
    let start = clock.now();
    let mut show =
        Show { client, plan, listener, talk, start, clock, busy: None, seen: None, place: None, frame: 0 };
    let acquired = {
        let acquire = std::pin::pin!(acquire);
        let show = std::pin::pin!(show.for_ever());
        tokio::select! {
            biased;
            signal = signals.next_ending() => Err(signal),
            lease = acquire => Ok(lease),
            () = show => std::future::pending().await,
        }
    };
    show.wipe();
    match acquired {
        Ok(Ok(lease)) => Ended::Held(lease, show.seen),
        Ok(Err(error)) => Ended::Refused(error),
        Err(signal) => Ended::Signalled(signal),
    }
}

struct Show<'a> {
    client: &'a Leasehold,
    plan: &'a Plan,
    listener: &'a Listener,
    talk: Talk,
    clock: Clock,
    start: BootTime,
    busy: Option<Busy>,
    seen: Option<Seen>,
    /// This waiter's position in the queue, and the queue's length.
    place: Option<(u32, usize)>,
    frame: u32,
}

impl Show<'_> {
    /// Shows progress until the future is dropped.
    async fn for_ever(&mut self) {
        // Standing by is normal for `lead`, so do not log it.
        let unseen = self.plan.leads && !self.talk.tty;
        if self.plan.wait.is_none() || unseen || self.talk.level < 0 || self.talk.json {
            return std::future::pending().await;
        }
        if self.talk.tty { self.rewritten_line().await } else { self.plain_lines().await }
    }

    async fn rewritten_line(&mut self) {
        // Delay the first frame, so that a short wait does not flicker.
        tokio::time::sleep(FRAME).await;
        loop {
            if self.frame.is_multiple_of(LOOK_EVERY) {
                self.look().await;
            }
            let spin = SPINNER[self.frame as usize % SPINNER.len()];
            let line = cut(&format!("{spin} {}", self.text()), columns() - 1);
            self.talk.raw(&format!("\r{line}\u{1b}[K"));
            self.frame += 1;
            tokio::time::sleep(FRAME).await;
        }
    }

    async fn plain_lines(&mut self) {
        let due = PLAIN.into_iter().chain((1..).map(|times| PLAIN[2] + PLAIN_AGAIN * times));
        for after in due {
            let waited = self.clock.now().since(self.start);
            tokio::time::sleep(after.saturating_sub(waited)).await;
            self.look().await;
            // Waiting for the replaced command to stop is expected, and should not trigger cron mail.
            let cooldown = self.busy.as_ref().and_then(|busy| busy.closed.as_ref());
            if self.plan.busy == OnBusy::Replace && cooldown.is_some_and(replace::is_replacement) {
                continue;
            }
            let text = self.text();
            self.talk.notice("", text);
            self.frame += 1;
        }
    }

    /// Erases the progress line, if one was drawn.
    fn wipe(&self) {
        if self.frame > 0 && self.talk.tty {
            self.talk.raw("\r\u{1b}[K");
        }
    }

    async fn look(&mut self) {
        // Ignore errors here. The acquire call reports an outage.
        for name in self.plan.names() {
            let Ok(snapshot) = self.client.inspect(name).await else { continue };
            let us = self.client.owner();
            let place = snapshot.waiters.iter().position(|waiter| waiter.owner.id() == us.id());
            let place = place.and_then(|place| u32::try_from(place + 1).ok());
            self.place = place.map(|place| (place, snapshot.waiters.len()));
            let busy = Busy::from_snapshot(&snapshot, None, us);
            if name == &self.plan.name {
                self.seen = Seen::of(&busy, &self.clock).or(self.seen.take());
            }
            self.busy = Some(busy);
            // Show the first lock that another client holds.
            if self.busy.as_ref().and_then(|busy| busy.holder.as_ref()).is_some_and(|holder| !holder.is_you) {
                return;
            }
        }
    }

    fn text(&self) -> String {
        let name = self.plan.title();
        let waited = self.clock.now().since(self.start);
        let mut text = format!("waiting for {name}  {}", on_a_clock(waited));
        if let Some(Wait::For(longest)) = self.plan.wait {
            text.push_str(&format!(" / {}", on_a_clock(longest)));
        }
        if store_activity::is_failing() {
            // The position and the holder were seen before the outage.
            return harmless(&format!("{text} · the store is unreachable, retrying"));
        }
        if let Some((place, all)) = self.place {
            text.push_str(&format!(" · {} of {all}", ordinal(place)));
        } else if let Some(ahead) = self.listener.heard().ahead {
            // `ahead` includes the holder.
            text.push_str(&format!(" · {} in the queue", ordinal(ahead.max(1))));
        }
        if let Some(holder) = self.busy.as_ref().and_then(|busy| busy.holder.as_ref()) {
            let note = holder.note.text().unwrap_or(&holder.program);
            let (held, left) = (rough(holder.held), on_a_clock(holder.left));
            text.push_str(&format!(" · held by {} ({note}) for {held}, {left} left on lease", holder.host));
        }
        if let Some(closed) = self.busy.as_ref().and_then(|busy| busy.closed.as_ref()) {
            let why = closed.note.text().map_or_else(String::new, |note| format!(" ({note})"));
            text.push_str(&format!(" · in cooldown for another {}{why}", on_a_clock(closed.left)));
        }
        harmless(&text)
    }
}

/// Returns the terminal's width. A terminal of unknown size reports 0.
fn columns() -> usize {
    match rustix::termios::tcgetwinsize(std::io::stderr()) {
        Ok(size) if size.ws_col > 1 => size.ws_col.into(),
        _ => WIDTH,
    }
}

/// Truncates a line, because a wrapped line cannot be redrawn.
fn cut(line: &str, columns: usize) -> String {
    line.chars().take(columns).collect()
}

/// Returns the error rows that describe the holder and the queue.
pub(crate) fn holder_rows(busy: &Busy) -> Vec<(&'static str, String)> {
    let mut rows = Vec::new();
    if let Some(holder) = &busy.holder {
        let leasehold::Holder { host, user, pid, program, note, held, left, .. } = holder;
        let note = note.text().map_or_else(String::new, |note| format!(" · {note:?}"));
        let (held, left) = (rough(*held), rough(*left));
        let text =
            format!("{host} · {user} · pid {pid} · {program}{note} · held {held}, {left} left on its lease");
        rows.push(("holder", harmless(&text)));
    }
    if let Some(ahead) = busy.ahead.filter(|ahead| *ahead > 1) {
        rows.push(("queue", format!("{ahead} were ahead of you, the holder included")));
    }
    rows
}

/// Builds the error for a wait that timed out, with the holder, the waiters ahead and a hint.
pub(crate) async fn ran_out(client: &Leasehold, plan: &Plan, waited: Duration, busy: &Busy) -> Failure {
    let after = match plan.wait {
        Some(Wait::For(longest)) => exact(longest),
        _ => rough(waited),
    };
    let name = plan.typed(&busy.name);
    let message = format!("still busy after {after}: {name}");
    let mut failure = Failure { retryable: true, ..Failure::new(Code::TIMED_OUT, exit::TEMPFAIL, message) };
    let deadline = client.clock().now().after(LAST_LOOK);
    let seen = store_activity::bounded(deadline, store_activity::SILENT_AFTER, client.inspect(name))
        .await
        .and_then(Result::ok);
    let us = client.owner();
    let holder = seen.as_ref().and_then(|snapshot| {
        snapshot.holders.iter().find_map(|entry| Some((snapshot, entry, Holder::of(entry, us)?)))
    });
    let Some((snapshot, entry, holder)) = holder else {
        // Fall back to the details in the original error.
        failure.rows = holder_rows(busy);
        return failure.hint(plan.busy_hint(busy));
    };
    let Holder { host, user, pid, program, note, token, held, .. } = &holder;
    let what = note.text().map_or_else(|| program.clone(), |note| format!("{note:?}"));
    let (renewed, left) = (rough(entry.renewed), rough(entry.left));
    let life = if entry.never_ends() {
        "no expiry".to_owned()
    } else if entry.renewed < entry.age {
        format!("renewed {renewed} ago")
    } else {
        format!("{left} left on its lease")
    };
    let text = format!("{host} · {user} · pid {pid} · {what} · held {}, {life}", rough(*held));
    failure.rows.push(("holder", harmless(&text)));
    failure.rows.extend(still_ahead(snapshot, &us.id(), waited).map(|text| ("queue", text)));
    let stop = format!(
        "ask its owner, or stop it with `{} --token {token}`",
        plan.command_line("break", Some(busy))
    );
    // The store knows of renewals, not whether the process is alive.
    failure.hint(if entry.never_ends() {
        format!("the lease never expires; {stop}")
    } else if entry.renewed > entry.ttl / 2 {
        format!("the holder has not renewed for {renewed}; unless it does, its lease ends in {left}")
    } else {
        format!("the lease ends in {left} unless the holder renews it; {stop}")
    })
}

/// Describes the waiters that have waited longer than this one, if any.
fn still_ahead(snapshot: &Snapshot, us: &str, waited: Duration) -> Option<String> {
    let before = |entry: &&Entry| entry.owner.id() != us && entry.age > waited;
    let hosts: Vec<_> =
        snapshot.waiters.iter().filter(before).map(|entry| entry.owner.host.as_str()).collect();
    let place = ordinal(u32::try_from(hosts.len() + 1).ok()?);
    let who = match hosts[..] {
        [] => return None,
        [one] => format!("{one} is"),
        [one, other] => format!("{one} and {other} are"),
        [one, ..] => format!("{one} and {} more are", hosts.len() - 1),
    };
    Some(harmless(&format!("you were {place}; {who} still ahead")))
}
