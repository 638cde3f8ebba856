//! Waits for a lease, showing progress and handling the signals that end the wait.

pub(crate) mod helper;

use std::sync::Arc;
use std::time::Duration;

use leasehold::config::{OnBusy, Wait, exact};
use leasehold::jobs::replace::is_replacement;
use leasehold::{BootTime, Busy, Clock, Code, Entry, Error, Holder, Leasehold, Snapshot};
use leasehold_query::format::{hms, humanize, ordinal, sanitize};
use leasehold_query::view;

use crate::context::leases::Leases;
use crate::context::observer::ClientObserver;
use crate::context::store_activity;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::Printer;
use crate::runner::plan::Plan;
use crate::runner::report::SeenHolder;
use crate::sys::signals::Signals;

/// When to print progress without a terminal: at these times, then every `LOG_INTERVAL`.
const LOG_TIMES: [Duration; 3] = [Duration::from_secs(2), Duration::from_secs(10), Duration::from_secs(60)];
const LOG_INTERVAL: Duration = Duration::from_secs(300);
/// How often the progress line on a terminal is redrawn.
const FRAME_INTERVAL: Duration = Duration::from_millis(250);
/// How often to poll the holder for that line, in frames.
const FRAMES_PER_POLL: u32 = 8;
const SPINNER: [char; 8] = ['⠼', '⠴', '⠦', '⠧', '⠇', '⠏', '⠋', '⠙'];
/// The terminal width to assume if it is unknown.
const DEFAULT_WIDTH: usize = 80;
/// Time allowed for looking up the holder after the wait times out. It is extended while the store keeps
/// responding.
const FINAL_INSPECT_TIMEOUT: Duration = Duration::from_millis(500);

/// How a wait ended.
pub(crate) enum WaitResult {
    /// Includes the previous holder, if one was seen.
    Held(Leases, Option<SeenHolder>),
    Refused(Error),
    Signalled(i32),
}

/// Waits for the lease of a plan while showing progress.
pub(crate) async fn acquire(
    client: &Leasehold,
    plan: &Plan,
    acquire: impl Future<Output = Result<Leases, Error>>,
    signals: &mut Signals,
    observer: &Arc<ClientObserver>,
    printer: Printer,
) -> WaitResult {
    let clock = Clock::system();
    let start = clock.now();
    let mut progress = Progress {
        client,
        plan,
        observer,
        printer,
        start,
        clock,
        busy: None,
        seen: None,
        position: None,
        takeover: None,
        frame: 0,
    };
    let acquired = {
        let acquire = std::pin::pin!(acquire);
        let progress = std::pin::pin!(progress.run_forever());
        tokio::select! {
            biased;
            signal = signals.next_termination() => Err(signal),
            lease = acquire => Ok(lease),
            () = progress => std::future::pending().await,
        }
    };
    progress.erase();
    match acquired {
        Ok(Ok(lease)) => WaitResult::Held(lease, progress.seen),
        Ok(Err(error)) => WaitResult::Refused(error),
        Err(signal) => WaitResult::Signalled(signal),
    }
}

struct Progress<'a> {
    client: &'a Leasehold,
    plan: &'a Plan,
    observer: &'a ClientObserver,
    printer: Printer,
    clock: Clock,
    start: BootTime,
    busy: Option<Busy>,
    seen: Option<SeenHolder>,
    /// This waiter's position in the queue, and the queue's length.
    position: Option<(u32, usize)>,
    /// The expired lease that this client is waiting out.
    takeover: Option<Entry>,
    frame: u32,
}

impl Progress<'_> {
    /// Shows progress until the future is dropped.
    async fn run_forever(&mut self) {
        // Standing by is normal for `lead`, so do not log it.
        let is_quiet_standby = self.plan.is_leader && !self.printer.tty;
        if is_quiet_standby || self.printer.level < 0 || self.printer.json {
            return std::future::pending().await;
        }
        // Without a wait, only a takeover takes long.
        if self.plan.wait.is_none() {
            self.observer.takeover_started().await;
        }
        if self.printer.tty { self.redraw_line().await } else { self.log_lines().await }
    }

    async fn redraw_line(&mut self) {
        // Delay the first frame, so that a short wait does not flicker.
        tokio::time::sleep(FRAME_INTERVAL).await;
        loop {
            if self.frame.is_multiple_of(FRAMES_PER_POLL) {
                self.refresh().await;
            }
            let spin = SPINNER[self.frame as usize % SPINNER.len()];
            let line = truncate(&format!("{spin} {}", sanitize(&self.text())), columns() - 1);
            self.printer.write_raw(&format!("\r{line}\u{1b}[K"));
            self.frame += 1;
            tokio::time::sleep(FRAME_INTERVAL).await;
        }
    }

    async fn log_lines(&mut self) {
        let due = LOG_TIMES.into_iter().chain((1..).map(|times| LOG_TIMES[2] + LOG_INTERVAL * times));
        for after in due {
            let waited = self.clock.now().since(self.start);
            tokio::time::sleep(after.saturating_sub(waited)).await;
            self.refresh().await;
            // Waiting for the replaced command to stop is expected, and should not trigger cron mail.
            let cooldown = self.busy.as_ref().and_then(|busy| busy.closed.as_ref());
            if self.plan.busy == OnBusy::Replace && cooldown.is_some_and(is_replacement) {
                continue;
            }
            let text = self.text();
            self.printer.notice("", text);
            self.frame += 1;
        }
    }

    /// Erases the progress line, if one was drawn.
    fn erase(&self) {
        if self.frame > 0 && self.printer.tty {
            self.printer.write_raw("\r\u{1b}[K");
        }
    }

    async fn refresh(&mut self) {
        // Ignore errors here. The acquire call reports an outage.
        for name in self.plan.names() {
            let Ok(snapshot) = self.client.inspect(name).await else { continue };
            let own = self.client.owner();
            let position = snapshot.waiters.iter().position(|waiter| waiter.owner.id() == own.id());
            let position = position.and_then(|position| u32::try_from(position + 1).ok());
            self.position = position.map(|position| (position, snapshot.waiters.len()));
            let expired = snapshot.holders.first().filter(|holder| holder.has_expired());
            self.takeover = expired.filter(|_| self.observer.state().awaits_takeover).cloned();
            let busy = Busy::from_snapshot(&snapshot, None, own);
            if name == &self.plan.name {
                self.seen = SeenHolder::of(&busy, &self.clock).or(self.seen.take());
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
        let mut text = format!("waiting for {name}  {}", hms(waited));
        if let (Some(Wait::For(timeout)), None) = (self.plan.wait, &self.takeover) {
            text.push_str(&format!(" / {}", hms(timeout)));
        }
        if store_activity::is_failing() {
            // The position and the holder were seen before the outage.
            return sanitize(&format!("{text} · the store is unreachable, retrying"));
        }
        if let Some(holder) = &self.takeover {
            let ttl = exact(holder.ttl);
            text.push_str(&format!(" · its lease has expired, and a takeover takes one TTL ({ttl})"));
            if !view::is_foreign(holder) {
                let command = self.plan.command_line("break", self.busy.as_ref());
                text.push_str(&format!("; `{command}` frees it at once"));
            }
            return sanitize(&text);
        }
        if let Some((position, all)) = self.position {
            text.push_str(&format!(" · {} of {all}", ordinal(position)));
        } else if let Some(ahead) = self.observer.state().ahead {
            // `ahead` includes the holder.
            text.push_str(&format!(" · {} in the queue", ordinal(ahead.max(1))));
        }
        if let Some(holder) = self.busy.as_ref().and_then(|busy| busy.holder.as_ref()) {
            let note = holder.note.text().unwrap_or(&holder.program);
            let held = humanize(holder.held);
            let left = hms(holder.left);
            text.push_str(&format!(" · held by {} ({note}) for {held}, {left} left on lease", holder.host));
        }
        if let Some(closed) = self.busy.as_ref().and_then(|busy| busy.closed.as_ref()) {
            let note = closed.note.text().map_or_else(String::new, |note| format!(" ({note})"));
            text.push_str(&format!(" · in cooldown for another {}{note}", hms(closed.left)));
        }
        sanitize(&text)
    }
}

/// Returns the terminal's width. A terminal of unknown size reports 0.
fn columns() -> usize {
    match rustix::termios::tcgetwinsize(std::io::stderr()) {
        Ok(size) if size.ws_col > 1 => size.ws_col.into(),
        _ => DEFAULT_WIDTH,
    }
}

/// Truncates a line, because a wrapped line cannot be redrawn.
fn truncate(line: &str, columns: usize) -> String {
    line.chars().take(columns).collect()
}

/// Returns the error rows that describe the holder and the queue.
pub(crate) fn holder_rows(busy: &Busy) -> Vec<(&'static str, String)> {
    let mut rows = Vec::new();
    if let Some(holder) = &busy.holder {
        let leasehold::Holder { host, user, pid, program, note, held, left, .. } = holder;
        let note = note.text().map_or_else(String::new, |note| format!(" · {note:?}"));
        let held = humanize(*held);
        let left = humanize(*left);
        let text =
            format!("{host} · {user} · pid {pid} · {program}{note} · held {held}, {left} left on its lease");
        rows.push(("holder", sanitize(&text)));
    }
    if let Some(ahead) = busy.ahead.filter(|ahead| *ahead > 1) {
        rows.push(("queue", format!("{ahead} were ahead of you, the holder included")));
    }
    rows
}

/// Builds the error for a wait that timed out, with the holder, the waiters ahead and a hint.
pub(crate) async fn timeout_failure(
    client: &Leasehold,
    plan: &Plan,
    waited: Duration,
    busy: &Busy,
) -> Failure {
    let after = match plan.wait {
        Some(Wait::For(timeout)) => exact(timeout),
        _ => humanize(waited),
    };
    let name = plan.short_name(&busy.name);
    let message = format!("still busy after {after}: {name}");
    let mut failure = Failure { retryable: true, ..Failure::new(Code::TIMED_OUT, exit::TEMPFAIL, message) };
    let deadline = client.clock().now().after(FINAL_INSPECT_TIMEOUT);
    let seen = store_activity::bounded(deadline, store_activity::SILENT_AFTER, client.inspect(name))
        .await
        .and_then(Result::ok);
    let own = client.owner();
    let holder = seen.as_ref().and_then(|snapshot| {
        snapshot.holders.iter().find_map(|entry| Some((snapshot, entry, Holder::of(entry, own)?)))
    });
    let Some((snapshot, entry, holder)) = holder else {
        // Fall back to the details in the original error.
        failure.rows = holder_rows(busy);
        return failure.hint(plan.busy_hint(busy));
    };
    let Holder { host, user, pid, program, note, token, held, .. } = &holder;
    let what = note.text().map_or_else(|| program.clone(), |note| format!("{note:?}"));
    let renewed = humanize(entry.renewed);
    let left = humanize(entry.left);
    let renewal = if entry.never_ends() {
        "no expiry".to_owned()
    } else if entry.renewed < entry.age {
        format!("renewed {renewed} ago")
    } else {
        format!("{left} left on its lease")
    };
    let text = format!("{host} · {user} · pid {pid} · {what} · held {}, {renewal}", humanize(*held));
    failure.rows.push(("holder", sanitize(&text)));
    failure.rows.extend(still_ahead(snapshot, &own.id(), waited).map(|text| ("queue", text)));
    let stop = format!(
        "ask its owner, or stop it with `{} --token {token}`",
        plan.command_line("break", Some(busy))
    );
    // The store knows of renewals, not whether the process is alive.
    failure.hint(if entry.never_ends() {
        format!("the lease never expires; {stop}")
    } else if entry.is_late() {
        format!("the holder has not renewed for {renewed}; unless it does, its lease ends in {left}")
    } else {
        format!("the lease ends in {left} unless the holder renews it; {stop}")
    })
}

/// Describes the waiters that have waited longer than this one, if any.
fn still_ahead(snapshot: &Snapshot, own: &str, waited: Duration) -> Option<String> {
    let before = |entry: &&Entry| entry.owner.id() != own && entry.age > waited;
    let hosts: Vec<_> =
        snapshot.waiters.iter().filter(before).map(|entry| entry.owner.host.as_str()).collect();
    let position = ordinal(u32::try_from(hosts.len() + 1).ok()?);
    let who = match hosts[..] {
        [] => return None,
        [one] => format!("{one} is"),
        [one, other] => format!("{one} and {other} are"),
        [one, ..] => format!("{one} and {} more are", hosts.len() - 1),
    };
    Some(sanitize(&format!("you were {position}; {who} still ahead")))
}
