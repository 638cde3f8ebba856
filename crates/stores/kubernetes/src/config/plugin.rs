//! A kubeconfig's login plug-in. All connections of a client share its credential, which a thread renews ahead of time.

mod program;

use std::fmt;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use kube::Config;
use leasehold_adapter::{Failure, Result};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Clock, StoreErrorKind};
use tokio::sync::watch;

pub(crate) use self::program::Credential;
use self::program::Program;

/// How long a request waits for the plug-in. The adapter would report a connection that takes 10 s as an outage.
const PATIENCE: Duration = Duration::from_secs(8);
/// The time for the request itself, after it has waited for the plug-in.
const REQUEST_TIME: Duration = Duration::from_secs(2);
/// The pause after a run that has failed, or has replaced a refused credential.
const PAUSE: Duration = Duration::from_secs(3);
/// How long before its expiry a credential is renewed, unless that is over half of its life.
const LEAD: Duration = Duration::from_secs(60);
/// A plug-in with a cache repeats its credential until the end, and is not asked more often than this.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// The thread's timer stops while the machine sleeps, so it reads the boot clock this often.
const MAX_SLEEP: Duration = Duration::from_secs(10);

/// The plug-in of a client. It is replaced if the kubeconfig names another one, or another server.
#[derive(Clone, Default)]
pub(crate) struct PluginSlot(Arc<Mutex<Option<Arc<Plugin>>>>);

impl PluginSlot {
    /// Takes the plug-in out of `config`, so that `kube` does not run it. Other credentials take precedence.
    pub(crate) fn take(&self, config: &mut Config) -> Result<Option<Arc<Plugin>>> {
        let login = &mut config.auth_info;
        let has_other = login.auth_provider.is_some()
            || login.username.is_some() && login.password.is_some()
            || login.token.is_some()
            || login.token_file.is_some();
        let exec = login.exec.take().filter(|_| !has_other);
        let program = exec.map(|exec| Program::new(exec, &config.cluster_url)).transpose()?;
        let mut current = self.lock();
        if current.as_ref().map(|plugin| &plugin.runner.program) != program.as_ref() {
            *current = program.map(Plugin::start).transpose()?.map(Arc::new);
        }
        Ok(current.clone())
    }

    pub(crate) fn get(&self) -> Option<Arc<Plugin>> {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, Option<Arc<Plugin>>> {
        self.0.lock().ignore_poison()
    }
}

impl fmt::Debug for PluginSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PluginSlot(..)")
    }
}

/// A plug-in and its thread, which ends when this is dropped.
pub(crate) struct Plugin {
    runner: Arc<Runner>,
    /// Makes the thread read [`State::next_run`] again.
    wake: mpsc::Sender<()>,
}

struct Runner {
    program: Program,
    state: watch::Sender<State>,
    /// The system's clock, on which the program runs whatever the client's clock is.
    clock: Clock,
}

#[derive(Default)]
struct State {
    /// The newest credential, even if it is no longer usable.
    issued: Option<Issued>,
    /// The failure of the newest run.
    failure: Option<Failure>,
    /// The number of runs that have ended.
    runs: u64,
    /// When the next run is due. It stays in the past during that run.
    next_run: Option<BootTime>,
    /// No request starts a run before this time.
    pause_end: BootTime,
    /// Until when the requests that wait for a run, or have just done so, may take.
    requests_end: BootTime,
}

struct Issued {
    credential: Arc<Credential>,
    at: BootTime,
    expiry: Option<BootTime>,
    is_refused: bool,
}

impl State {
    fn usable(&self, now: BootTime) -> Option<Arc<Credential>> {
        let issued = self.issued.as_ref()?;
        let is_usable = !issued.is_refused && issued.expiry.is_none_or(|expiry| now < expiry);
        is_usable.then(|| issued.credential.clone())
    }

    /// Records a run that took `took`, and schedules the next one.
    fn finish(&mut self, result: Result<Credential>, now: BootTime, took: Duration) {
        let was_refused = self.issued.as_ref().is_some_and(|issued| issued.is_refused);
        self.pause_end = if result.is_err() || was_refused { now.after(PAUSE) } else { now };
        self.runs += 1;
        match result {
            Ok(credential) => {
                let expiry = credential.lifetime.map(|lifetime| now.after(lifetime));
                let credential = Arc::new(credential);
                self.issued = Some(Issued { credential, at: now, expiry, is_refused: false });
                self.failure = None;
            }
            Err(failure) => self.failure = Some(failure),
        }
        let expiry = self.usable(now).and(self.issued.as_ref()).and_then(|issued| issued.expiry);
        self.next_run = expiry.map(|expiry| {
            let left = expiry.since(now);
            let delay = (left - LEAD.min(left / 2)).saturating_sub(took);
            now.after(delay.max(MIN_INTERVAL)).max(self.pause_end)
        });
    }
}

impl Runner {
    fn run(&self) {
        // Later, the terminal may belong to the program that runs under a lock.
        let may_prompt = self.state.borrow().runs == 0;
        let started = self.clock.now();
        let result = self.program.run(may_prompt);
        let now = self.clock.now();
        self.state.send_modify(|state| state.finish(result, now, now.since(started)));
    }

    fn run_when_due(&self, wake: &mpsc::Receiver<()>) {
        let time_left = || self.state.borrow().next_run.map(|due| due.since(self.clock.now()));
        loop {
            let sleep = time_left().map_or(MAX_SLEEP, |left| left.min(MAX_SLEEP));
            if wake.recv_timeout(sleep) == Err(RecvTimeoutError::Disconnected) {
                return;
            }
            if time_left().is_some_and(|left| left.is_zero()) {
                self.run();
            }
        }
    }
}

impl Plugin {
    fn start(program: Program) -> Result<Self> {
        let runner = Arc::new(Runner { program, state: watch::Sender::default(), clock: Clock::system() });
        let (wake, woken) = mpsc::channel();
        let for_thread = runner.clone();
        let thread = std::thread::Builder::new().name("leasehold-login".to_owned());
        thread.spawn(move || for_thread.run_when_due(&woken)).map_err(|error| {
            Failure::new(StoreErrorKind::Unexpected, format!("cannot start a thread to log in: {error}"))
        })?;
        Ok(Self { runner, wake })
    }

    /// Makes the first run on this thread. The first request reports a failure.
    pub(crate) fn log_in_now(&self) {
        self.runner.run();
        _ = self.wake.send(());
    }

    /// Returns a credential that has neither expired nor been refused. Waits for the plug-in if there is none.
    pub(crate) async fn credential(&self) -> Result<Arc<Credential>> {
        let Runner { program, state, clock } = &*self.runner;
        let now = clock.now();
        let runs = {
            let state = state.borrow();
            if let Some(credential) = state.usable(now) {
                return Ok(credential);
            }
            if let Some(failure) = state.failure.as_ref().filter(|_| now < state.pause_end) {
                return Err(failure.clone());
            }
            state.runs
        };
        state.send_modify(|state| {
            if state.runs == runs {
                let due = state.pause_end.max(now);
                state.next_run = Some(state.next_run.map_or(due, |planned| planned.min(due)));
            }
            state.requests_end = now.after(PATIENCE + REQUEST_TIME);
        });
        _ = self.wake.send(());
        let mut changes = state.subscribe();
        let has_ended = clock.within(PATIENCE, changes.wait_for(|state| state.runs > runs)).await.is_some();
        state.send_modify(|state| state.requests_end = clock.now().after(REQUEST_TIME));
        let state = state.borrow();
        match (&state.failure, &state.issued) {
            (Some(failure), _) => Err(failure.clone()),
            (None, Some(issued)) if has_ended => Ok(issued.credential.clone()),
            (None, _) => Err(program.failure("has not finished")),
        }
    }

    /// Returns the newest credential without waiting. The server decides whether it is still valid.
    pub(crate) fn newest(&self) -> Option<Arc<Credential>> {
        self.runner.state.borrow().issued.as_ref().map(|issued| issued.credential.clone())
    }

    /// Records that the server has refused `used`. Returns whether it was old enough for another to be worth a try.
    pub(crate) fn refuse(&self, used: &Arc<Credential>) -> bool {
        let mut is_old = true;
        self.runner.state.send_modify(|state| {
            if let Some(issued) = state.issued.as_mut().filter(|issued| Arc::ptr_eq(&issued.credential, used))
            {
                issued.is_refused = true;
                is_old = self.runner.clock.now().since(issued.at) >= PAUSE;
            }
        });
        is_old
    }

    /// Returns how much longer a request may take because it has to wait for the plug-in.
    pub(crate) fn extra_time(&self) -> Duration {
        self.runner.state.borrow().requests_end.since(self.runner.clock.now())
    }

    /// Returns the reason if requests cannot be sent for want of a credential.
    pub(crate) fn obstacle(&self) -> Option<Failure> {
        let now = self.runner.clock.now();
        let state = self.runner.state.borrow();
        if state.usable(now).is_some() {
            return None;
        }
        let is_running = state.next_run.is_some_and(|due| due <= now);
        state.failure.clone().or_else(|| is_running.then(|| self.runner.program.failure("has not finished")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Duration = Duration::ZERO;

    fn at(time: Duration) -> BootTime {
        BootTime::default().after(time)
    }

    fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    fn lasting(lifetime: Option<u64>) -> Credential {
        Credential { header: None, identity: None, lifetime: lifetime.map(seconds) }
    }

    #[test]
    fn a_credential_is_renewed_in_time_for_the_run_to_end() {
        for (lifetime, took, due) in
            [(Some(900), 2, Some(838)), (Some(20), 6, Some(4)), (Some(1), 0, Some(1)), (None, 2, None)]
        {
            let mut state = State::default();
            state.finish(Ok(lasting(lifetime)), at(START), seconds(took));
            assert_eq!(state.next_run, due.map(seconds).map(at), "{lifetime:?}");
        }
    }

    #[test]
    fn a_failed_renewal_keeps_the_credential_and_is_repeated_until_it_expires() {
        let failed = || Err(Failure::new(StoreErrorKind::Denied, "it failed"));
        let mut state = State::default();
        state.finish(Ok(lasting(Some(900))), at(START), Duration::ZERO);
        for (now, due) in [(840, Some(870)), (898, Some(901)), (901, None)] {
            let now = at(seconds(now));
            state.finish(failed(), now, Duration::ZERO);
            assert_eq!(state.next_run, due.map(seconds).map(at));
            assert_eq!(state.usable(now).is_some(), due.is_some());
        }
    }
}
