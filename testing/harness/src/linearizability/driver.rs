//! Runs a random program in each task of each host.

use std::cell::RefCell;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold::{Clock, Error, Lease, Leasehold, Lock, LockModeSupport, Lost, Queueing, Result, Scope};
use leasehold_conformance::{Check, Failure, drop_after};

use super::environment::{Environment, HOSTS, Host, TIME_LIMIT_TTLS};
use super::host_faults::{check_locks_are_freed, inject_host_fault};
use super::model::{Kind, LeaseId, Mode};
use super::record::{EventKind, Recorder, Records};

/// How many tasks a host has.
const TASKS: usize = 2;
/// How many scopes a host has.
const SCOPES: usize = 2;
/// Rounds per task.
const ROUNDS: usize = 3;
/// The primitives that a run chooses from.
pub(super) const KINDS: [Kind; 5] =
    [Kind::Mutex, Kind::ReadWrite, Kind::Permits(3), Kind::Reentrant, Kind::Once];
/// How many names a run has.
pub const NAMES: usize = 2;

/// The results of one run.
#[derive(Debug)]
pub struct RunResult {
    /// The recorded events.
    pub records: Records,
    /// The primitives that the store supports.
    pub supported: Vec<Kind>,
    /// Whether the store supports upgrades and downgrades.
    pub changes: bool,
    /// How often a host was cut off for a while.
    pub cuts: u64,
    /// How many requests and replies were lost, late or refused.
    pub message_faults: u64,
    /// The simulated time that passed.
    pub passed: Duration,
}

/// Runs the programs for `seed`.
///
/// # Errors
///
/// Fails if a program gets an unexpected error or never finishes.
pub(super) async fn run(env: &Environment, seed: u64) -> Check<RunResult> {
    let mut rng = fastrand::Rng::with_seed(seed);
    let changes = env.hosts[0].client.capabilities().conversion;
    let (supported, has_queue) = supported_kinds(&env.hosts[0].client);
    let kinds: Vec<Kind> = (0..NAMES).map(|_| supported[rng.usize(..supported.len())]).collect();
    let scopes: Vec<Vec<Scope>> = env.hosts.iter().map(|host| scopes(&host.client)).collect();
    let recorder = Recorder::new(env.clock.clone(), kinds.clone());
    let errors = RefCell::new(Vec::new());
    let cuts = RefCell::new(0);
    let program = |host: usize| {
        let host = &env.hosts[host];
        let fair = rng.u8(..4) == 0 && has_queue;
        let tasks: Vec<_> = (0..TASKS)
            .map(|_| Task {
                host,
                kinds: &kinds,
                scopes: &scopes[host.number],
                recorder: &recorder,
                errors: &errors,
                clock: &env.clock,
                ttl: env.ttl,
                fair,
                rng: rng.fork(),
            })
            .collect();
        let inject_host_fault = inject_host_fault(env, host, &recorder, &cuts, rng.fork());
        async move {
            let mut dead = host.dead.subscribe();
            let work = async {
                tokio::join!(join_all(tasks.into_iter().map(Task::run)), inject_host_fault);
            };
            tokio::select! {
                biased;
                _ = dead.wait_for(|dead| *dead) => {}
                () = work => {}
            }
        }
    };
    let programs: Vec<_> = (0..HOSTS).map(program).collect();
    let mut ticks = rng.fork();
    let all = async {
        join_all(programs).await;
        check_locks_are_freed(env, &kinds, &recorder).await
    };
    let too_late = env.clock.now().after(env.ttl * TIME_LIMIT_TTLS);
    tokio::select! {
        done = all => done?,
        () = env.advance_clock(&mut ticks) => {}
        () = env.clock.sleep_until(too_late) => {
            let replay = format_history(&recorder.records());
            return Err(Failure::new(format!("a task never finished\n{replay}")));
        }
    }
    if let Some(error) = errors.take().into_iter().next() {
        return Err(error);
    }
    let cuts = cuts.take();
    let records = recorder.records();
    let message_faults = env.message_faults();
    let passed = env.moved.get();
    Ok(RunResult { records, supported, changes, cuts, message_faults, passed })
}

/// Returns the primitives that the store supports, and whether it has a queue. Redlock has neither shared
/// locks nor markers.
fn supported_kinds(client: &Leasehold) -> (Vec<Kind>, bool) {
    let capabilities = client.capabilities();
    let held = |kind: &Kind| match kind {
        Kind::Mutex | Kind::Reentrant => true,
        Kind::ReadWrite | Kind::Permits(_) => capabilities.lock_modes == LockModeSupport::Any,
        // Every store with permits also has markers.
        Kind::Once => capabilities.lock_modes == LockModeSupport::Any,
    };
    (KINDS.into_iter().filter(held).collect(), capabilities.queueing != Queueing::Never)
}

/// Formats the whole history for a failure message.
pub(super) fn format_history(records: &Records) -> String {
    let lines = records.events.iter().enumerate().map(|(at, event)| format!("{at:>4} {event}\n"));
    let deaths = records.deaths.iter().map(|(host, at, _)| format!("host {host} died before event {at}\n"));
    let kinds = records.kinds.iter().enumerate().map(|(name, kind)| format!("name {name} is {kind:?}\n"));
    kinds.chain(deaths).chain(lines).collect()
}

/// Returns the exclusive request for a primitive.
pub(super) const fn exclusive_mode(kind: Kind) -> Mode {
    match kind {
        Kind::Mutex | Kind::Once => Mode::All,
        Kind::ReadWrite => Mode::Write,
        Kind::Permits(all) => Mode::Permits { take: all, of: all },
        // A scope that no task uses.
        Kind::Reentrant => Mode::Scope(1000),
    }
}

/// The scopes that the tasks of a host share.
pub(super) fn scopes(client: &Leasehold) -> Vec<Scope> {
    (0..SCOPES).map(|number| client.scope(format!("scope {number}"))).collect()
}

pub(super) fn lock(client: &Leasehold, scopes: &[Scope], kind: Kind, mode: Mode, name: usize) -> Check<Lock> {
    let name = name_of(name);
    match (kind, mode) {
        (Kind::Mutex | Kind::Once, Mode::All) => Ok(client.lock(name)),
        (Kind::ReadWrite, Mode::Read) => Ok(client.rwlock(name).read()),
        (Kind::ReadWrite, Mode::Upgradeable) => Ok(client.rwlock(name).upgradeable()),
        (Kind::ReadWrite, Mode::Write) => Ok(client.rwlock(name).write()),
        (Kind::Permits(_), Mode::Permits { take, of }) => Ok(client.semaphore(name, of).permits(take)),
        (Kind::Reentrant, Mode::Scope(scope)) => Ok(scopes[scope as usize % SCOPES].lock(name)),
        _ => Err(Failure::new(format!("{kind:?} does not support {mode:?}"))),
    }
}

pub(super) fn name_of(name: usize) -> String {
    format!("name:{name}")
}

/// One task of a host.
pub(super) struct Task<'a> {
    pub(super) host: &'a Host,
    pub(super) kinds: &'a [Kind],
    scopes: &'a [Scope],
    pub(super) recorder: &'a Recorder,
    errors: &'a RefCell<Vec<Failure>>,
    pub(super) clock: &'a Clock,
    pub(super) ttl: Duration,
    fair: bool,
    pub(super) rng: fastrand::Rng,
}

/// A task's lease.
struct HeldLease {
    name: usize,
    lease_id: LeaseId,
    lease: Lease,
    /// The mode originally granted, and the current mode.
    granted_mode: Mode,
    current_mode: Mode,
}

impl Task<'_> {
    async fn run(mut self) {
        for _ in 0..ROUNDS {
            self.pause(0.4).await;
            if let Err(error) = self.round().await {
                self.errors.borrow_mut().push(error);
                return;
            }
        }
    }

    async fn round(&mut self) -> Check {
        let name = self.rng.usize(..self.kinds.len());
        let kind = self.kinds[name];
        if kind == Kind::Once {
            return self.once(name).await;
        }
        if self.kinds.iter().all(|kind| *kind == Kind::Mutex) && self.rng.u8(..4) == 0 {
            return self.lock_all().await;
        }
        let mode = self.random_mode(kind);
        let Some(mut held) = self.acquire(name, mode).await? else { return Ok(()) };
        self.hold(&mut held).await?;
        if kind == Kind::Reentrant
            && self.rng.bool()
            && let Some(mut again) = self.acquire(name, mode).await?
        {
            self.hold(&mut again).await?;
            if self.rng.bool() {
                std::mem::swap(&mut held, &mut again);
            }
            self.end(again).await?;
            self.hold(&mut held).await?;
        }
        self.end(held).await
    }

    pub(super) fn record(&self, name: usize, lease_id: LeaseId, what: EventKind) {
        self.recorder.record(name, self.host.number, lease_id, what);
    }

    fn random_mode(&mut self, kind: Kind) -> Mode {
        match kind {
            Kind::Mutex | Kind::Once => Mode::All,
            Kind::ReadWrite => [Mode::Read, Mode::Read, Mode::Upgradeable, Mode::Write][self.rng.usize(..4)],
            Kind::Permits(all) => Mode::random_permits(&mut self.rng, all),
            Kind::Reentrant => {
                let host = u32::try_from(self.host.number * SCOPES).unwrap_or_default();
                Mode::Scope(host + self.rng.u32(0..2))
            }
        }
    }

    /// Sleeps for a random time of up to `longest` TTLs.
    pub(super) async fn pause(&mut self, longest: f64) {
        let long = self.ttl.mul_f64(self.rng.f64() * longest);
        self.clock.sleep_until(self.clock.now().after(long)).await;
    }

    /// Awaits a future, or sometimes cancels it at a random point.
    pub(super) async fn maybe_cancel<T>(&mut self, future: impl Future<Output = T>) -> Option<T> {
        match self.rng.u8(..8) {
            0 => drop_after(self.rng.usize(..4), future).await,
            1 => {
                let until = self.clock.now().after(self.ttl.mul_f64(self.rng.f64()));
                tokio::select! {
                    response = future => Some(response),
                    () = self.clock.sleep_until(until) => None,
                }
            }
            _ => Some(future.await),
        }
    }

    async fn acquire(&mut self, name: usize, mode: Mode) -> Check<Option<HeldLease>> {
        let lock = lock(&self.host.client, self.scopes, self.kinds[name], mode, name)?.ttl(self.ttl);
        let lock = if self.fair { lock.fair() } else { lock };
        let lease_id = self.recorder.begin_acquire(name, self.host.number, mode);
        let within = self.ttl.mul_f64(self.rng.f64() * 2.0);
        let response: Option<Result<Lease>> = match self.rng.u8(..10) {
            0..2 => self.maybe_cancel(lock.attempt()).await,
            2..4 => {
                let lease = self.maybe_cancel(lock.try_acquire()).await;
                let busy = || Error::Busy(Box::new(leasehold::Busy::unknown(lock_name(name), None)));
                lease.map(|response| response.and_then(|lease| lease.ok_or_else(busy)))
            }
            4..7 => self.maybe_cancel(lock.acquire_within(within)).await,
            _ => self.maybe_cancel(lock.acquire()).await,
        };
        match response {
            Some(Ok(lease)) => {
                self.record(name, lease_id, EventKind::Granted(lease.token().get(), lease.remaining()));
                return Ok(Some(HeldLease { name, lease_id, lease, granted_mode: mode, current_mode: mode }));
            }
            Some(Err(Error::Busy(_))) => self.record(name, lease_id, EventKind::Busy),
            None | Some(Err(Error::TimedOut { .. } | Error::Store(_))) => {
                self.record(name, lease_id, EventKind::GaveUp)
            }
            Some(Err(error)) => {
                return Err(Failure::new(format!("an acquire of #{lease_id} failed: {error}")));
            }
        }
        Ok(None)
    }

    async fn hold(&mut self, held: &mut HeldLease) -> Check {
        for _ in 0..self.rng.u8(..4) {
            let longest = if self.rng.u8(..6) == 0 { 1.5 } else { 0.25 };
            self.pause(longest).await;
            if self.rng.u8(..6) == 0 {
                // The check below observes the result.
                drop(self.maybe_cancel(held.lease.ensure(self.ttl / 2)).await);
            }
            self.check_lease(held);
            if self.kinds[held.name] == Kind::ReadWrite && self.rng.u8(..2) == 0 {
                self.change(held).await?;
                self.check_lease(held);
            }
        }
        Ok(())
    }

    fn check_lease(&self, held: &HeldLease) {
        let checked: Result<_, Lost> = held.lease.check();
        match checked {
            Ok(token) => {
                self.record(held.name, held.lease_id, EventKind::Holds(token.get(), held.lease.remaining()))
            }
            Err(_) => self.record(held.name, held.lease_id, EventKind::Lost),
        }
    }

    /// Upgrades or downgrades.
    async fn change(&mut self, held: &mut HeldLease) -> Check {
        let name = held.name;
        let lease_id = held.lease_id;
        let up = held.current_mode == Mode::Upgradeable && self.rng.u8(..3) > 0;
        let wanted = match held.current_mode {
            Mode::Upgradeable if up => Mode::Write,
            Mode::Write if held.granted_mode == Mode::Upgradeable => Mode::Upgradeable,
            _ => Mode::Read,
        };
        let within = self.ttl.mul_f64(self.rng.f64() * 2.0);
        let method = self.rng.u8(..3);
        self.record(name, lease_id, EventKind::Changing(wanted));
        let lease = &mut held.lease;
        let response = match (up, method) {
            (false, _) => self.maybe_cancel(lease.downgrade()).await.map(|done| done.map(|()| true)),
            (true, 0) => {
                self.maybe_cancel(lease.try_upgrade()).await.map(|done| done.map(|token| token.is_some()))
            }
            (true, 1) => self.maybe_cancel(lease.upgrade_within(within)).await.map(|done| done.map(|_| true)),
            (true, _) => self.maybe_cancel(lease.upgrade()).await.map(|done| done.map(|_| true)),
        };
        let refused = matches!(response, Some(Err(Error::Unsupported(_))));
        if (!up && !refused) || matches!(response, Some(Ok(true))) {
            held.current_mode = wanted;
        }
        let what = match response {
            Some(Ok(true)) => EventKind::Changed(held.lease.token().get()),
            Some(Ok(false) | Err(Error::TimedOut { .. } | Error::Busy(_))) => EventKind::NotChanged,
            None | Some(Err(Error::Store(_) | Error::Lost(_))) => EventKind::ChangeUnknown,
            // This is reported before any request is sent.
            Some(Err(Error::Unsupported(_))) => EventKind::NotChanged,
            Some(Err(error)) => return Err(Failure::new(format!("a change of #{lease_id} failed: {error}"))),
        };
        self.record(name, lease_id, what);
        Ok(())
    }

    async fn end(&mut self, held: HeldLease) -> Check {
        let HeldLease { name, lease_id, lease, granted_mode: _, current_mode: _ } = held;
        match self.rng.u8(..10) {
            // Not for a reentrant lock, whose other holds would keep the lease alive.
            0 if self.kinds[name] != Kind::Reentrant => {
                self.record(name, lease_id, EventKind::Abandoned);
                lease.keep();
            }
            1..3 => {
                self.record(name, lease_id, EventKind::ReleaseUnknown);
                drop(lease);
            }
            _ => {
                self.record(name, lease_id, EventKind::Releasing);
                let what = match self.maybe_cancel(lease.release()).await {
                    Some(Ok(())) => EventKind::Released,
                    Some(Err(Error::Lost(_))) => EventKind::ReleasedTooLate,
                    None | Some(Err(Error::Store(_))) => EventKind::ReleaseUnknown,
                    Some(Err(error)) => {
                        return Err(Failure::new(format!("the release of #{lease_id} failed: {error}")));
                    }
                };
                self.record(name, lease_id, what);
            }
        }
        Ok(())
    }
}

fn lock_name(name: usize) -> leasehold::LockName {
    #[expect(clippy::unwrap_used, reason = "a plain word and a number make a name")]
    leasehold::LockName::parse(&name_of(name)).unwrap()
}
