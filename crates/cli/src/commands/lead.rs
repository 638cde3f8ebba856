//! `leasehold lead`: leader election. Each term is one run of the command.

pub(crate) mod args;
pub(crate) mod hooks;

use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt as _;
use std::sync::Arc;
use std::time::Duration;

use leasehold::config::{Descendants, exact};
use leasehold::{Code, Leasehold, Queueing};

use self::args::{Backoff, LeadArgs, Restart};
use self::hooks::Lines;
use crate::context::global::Global;
use crate::context::observer::Listener;
use crate::context::{connect, settings};
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::format::rough;
use crate::output::log::Log;
use crate::output::printer::Talk;
use crate::process::guard::orphans;
use crate::process::supervisor::Why;
use crate::process::terminal::Terminal;
use crate::runner::plan::{self, Plan};
use crate::runner::report::{Account, Skipped};
use crate::runner::run::{self, Run};
use crate::runner::{nested, systemd};
use crate::sys::signals::Signals;

/// Delay before retrying an unreachable store. The failed attempt has already taken a timeout.
const STORE_PAUSE: Duration = Duration::from_secs(1);
/// How often to poll whether `--on-demoted` has finished.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// How often to poll a paused lock.
const PAUSED: Duration = Duration::from_secs(2);

/// Campaigns, runs the command while leading, and repeats.
pub(crate) async fn lead(
    args: LeadArgs,
    global: &Global,
    words: &[OsString],
    talk: Talk,
) -> Result<u8, Failure> {
    let mut signals = run::catch_signals()?;
    let config = settings::config(global)?;
    let (restart, backoff) = (args.restart.unwrap_or_default(), args.backoff.unwrap_or_default());
    let lines = args.lines();
    Log::ours().is_about(&args.name, &config)?;
    let descendants = args.descendants;
    let mut plan = Plan::of_leader(args.into_run(), global, &config)?;
    // Unlike in `run`, a dead leader's leftover processes must not block the standbys.
    if descendants.is_none() && config.lock(plan.name.as_str()).descendants.is_none() {
        plan.descendants = Descendants::Kill;
    }
    let interactive = Terminal::open().is_some();
    if let Some(around) = nested::around(&plan, &config).await {
        return Err(around.refuse("`lead` would wait for it forever"));
    }
    let listener = Arc::new(Listener::new(talk));
    // Record the user's program as the holder, not the hook wrapper.
    let program = plan::program(&plan);
    plan.command = lines.around(plan.command);
    let mut silent = false;
    let client = loop {
        let opened = tokio::select! {
            biased;
            signal = signals.next_ending() => return Ok(exit::signalled(signal)),
            opened = connect::open(&config, &plan.store, program.as_deref(), &listener, talk) => opened,
        };
        match opened {
            Ok(client) => break client,
            Err(error) if connect::is_down(&error) => {
                if !silent {
                    talk.warn(format_args!("{}: cannot open the store, retrying: {error}", plan.name));
                }
                silent = true;
            }
            Err(error) => return Err(connect::failure(&error, run::NOT_RUN, false)),
        }
        if let Some(signal) = pause(STORE_PAUSE, &mut signals).await {
            return Ok(exit::signalled(signal));
        }
    };
    // If the store has a queue, a leader that steps down rejoins at the back.
    plan.fair = client.capabilities().queueing != Queueing::Never;
    let leading = Leading {
        plan: &plan,
        interactive,
        lines,
        restart,
        backoff,
        words,
        global,
        listener: &listener,
        talk,
    };
    let supervisor = systemd::Supervisor::of_environment();
    let tells = async {
        match &supervisor {
            Some(supervisor) => supervisor.follow(&client, &plan).await,
            None => std::future::pending().await,
        }
    };
    let result = tokio::select! {
        biased;
        result = leading.for_ever(&client, &mut signals) => result,
        () = tells => std::future::pending().await,
    };
    drop(supervisor);
    let code = result.unwrap_or_else(|failure| {
        talk.fail(&failure);
        failure.exit
    });
    connect::close(client, plan.store.timeout.value, talk).await;
    Ok(code)
}

struct Leading<'a> {
    plan: &'a Plan,
    /// There was a controlling terminal at the start.
    interactive: bool,
    lines: Lines,
    restart: Restart,
    backoff: Backoff,
    words: &'a [OsString],
    global: &'a Global,
    listener: &'a Arc<Listener>,
    talk: Talk,
}

/// What to do after a term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Then {
    /// Exit with the term's result.
    End,
    /// Campaign again after this delay.
    Again(Duration),
    /// Campaign again after a backoff that grows with consecutive failures.
    Backoff,
}

/// How one campaign ended.
struct Term {
    result: Result<u8, Failure>,
    then: Then,
    ran: Duration,
}

impl Leading<'_> {
    async fn for_ever(&self, client: &Leasehold, signals: &mut Signals) -> Result<u8, Failure> {
        let Self { plan, talk, .. } = self;
        let mut failures = 0;
        let mut silent = false;
        loop {
            let Term { result, then, ran } = self.term(client, signals).await;
            let pause_for = match then {
                Then::End => return result,
                Then::Again(pause_for) => pause_for,
                Then::Backoff => {
                    // A long enough term resets the failure count.
                    failures = if ran >= self.backoff.most { 1 } else { failures + 1 };
                    self.backoff.after(failures)
                }
            };
            // A SIGHUP only asked the command to reload, and must not prevent the next term.
            signals.forget();
            match &result {
                Err(failure) if failure.exit == exit::UNAVAILABLE => {
                    if !silent {
                        talk.warn(format_args!(
                            "{}: cannot campaign for leadership, retrying: {}",
                            plan.name, failure.message
                        ));
                    }
                    silent = true;
                }
                Err(failure) => talk.warn(&failure.message),
                Ok(code) if then == Then::Backoff => talk.notice(
                    "",
                    format_args!(
                        "{}: the command exited with {code} after {}; rejoining the queue in {}",
                        plan.name,
                        rough(ran),
                        exact(pause_for)
                    ),
                ),
                Ok(_) => {}
            }
            silent &= result.is_err();
            if let Some(signal) = pause(pause_for, signals).await {
                return Ok(exit::signalled(signal));
            }
        }
    }

    /// Runs one campaign and its term, and cleans up before returning.
    async fn term(&self, client: &Leasehold, signals: &mut Signals) -> Term {
        let Self { plan, words, global, listener, talk, .. } = self;
        // The guards of earlier terms would pile up as zombies.
        orphans::reap(&[]);
        // Start the guard only with the command. A standby may wait for weeks and needs none.
        let run = Run::new(plan, words, global, listener, *talk, None);
        let result = run.with(client, signals).await;
        let killed = run.beside.account().status.is_some_and(|status| status.signal().is_some());
        if let Some(signal) = self.turn_off_late(killed, signals).await {
            return Term { result: Ok(exit::signalled(signal)), then: Then::End, ran: Duration::ZERO };
        }
        run.conclude(client, &result).await;
        let account = run.beside.account();
        let then = self.then(&result, &account, signals.asked_to_end());
        Term { then, ran: account.ran.unwrap_or_default(), result }
    }

    /// Runs `--on-demoted` after the hook wrapper was killed and could not run it. Another host may already
    /// lead, but a late cleanup is better than none.
    async fn turn_off_late(&self, killed: bool, signals: &mut Signals) -> Option<i32> {
        let line = self.lines.off.as_ref().filter(|_| killed)?;
        let name = &self.plan.name;
        self.talk.warn(format_args!("{name}: the command was killed; running --on-demoted late"));
        let mut running = match hooks::start(line) {
            Ok(running) => running?,
            Err(error) => {
                self.talk.warn(format_args!("{name}: cannot run --on-demoted: {error}"));
                return None;
            }
        };
        while matches!(running.try_wait(), Ok(None)) {
            if let Some(signal) = pause(LOOK_EVERY, signals).await {
                return Some(signal);
            }
        }
        None
    }

    /// Decides what follows a term. `asked` is the last termination signal received.
    fn then(&self, result: &Result<u8, Failure>, account: &Account, asked: Option<i32>) -> Then {
        let ends = |signal: i32| matches!(signal, libc::SIGTERM | libc::SIGINT | libc::SIGQUIT);
        let at_terminal = [libc::SIGINT, libc::SIGHUP, libc::SIGQUIT].map(exit::signalled);
        match (result, account.why) {
            _ if account.why == Some(Why::Asked) || asked.is_some_and(ends) => Then::End,
            (Ok(_), _) if account.skipped == Some(Skipped::Paused) => Then::Again(PAUSED),
            (Ok(_), Some(Why::Resigned)) => Then::Again(self.backoff.least),
            // A signal arrived before this host became leader.
            (Ok(_), _) if account.status.is_none() => Then::End,
            // Keyboard signals reach only the command. Without a terminal, these codes are ordinary failures.
            (Ok(code), _) if at_terminal.contains(code) && (self.interactive || asked.is_some()) => Then::End,
            (Ok(exit::OK), _) if self.restart == Restart::Failure => Then::End,
            (Ok(exit::OK), _) => Then::Again(self.backoff.least),
            (Ok(_), _) => Then::Backoff,
            (Err(failure), _) => match failure.code {
                Code::LOST => Then::Again(Duration::ZERO),
                // The command may be able to start on another host.
                Code::NOT_STARTED => Then::Backoff,
                _ if failure.exit == exit::UNAVAILABLE => Then::Again(STORE_PAUSE),
                _ => Then::End,
            },
        }
    }
}

/// Sleeps for `pause`. Returns the signal if a termination signal arrives first.
async fn pause(pause: Duration, signals: &mut Signals) -> Option<i32> {
    tokio::select! {
        biased;
        signal = signals.next_ending() => Some(signal),
        () = tokio::time::sleep(pause) => None,
    }
}
