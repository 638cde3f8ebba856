//! Runs many tasks against one store and a few locks with injected faults, and checks the recorded history.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{
    BatchResult, BootTime, Claim, ClaimKind, Clock, Cursor, LockMode, LockModeSupport, QueuePolicy, Queueing,
    ReleaseMode, Renew, Renewal, State, Store, Token, WAITER_TTL,
};
use leasehold_history::{EventKind, MinActivity, Recorder, check_history};

use crate::chaos::{Chaos, FaultRates};
use crate::context::{Context, name};
use crate::{Check, Failure, drop_after, ensure};

super::cases! {
    workload_with_injected_faults_keeps_every_guarantee [Expiry],
}

const TASKS: u32 = 8;
/// Claims per task and batch.
const CLAIMS: u64 = 40;
const MAX_BATCHES: u64 = 5;
/// Lock names and their usual limits. Zero means a read-write lock.
const NAMES: [(&str, u32); 3] = [("mutex", 0), ("readers:writers", 0), ("three", 3)];

async fn workload_with_injected_faults_keeps_every_guarantee(ctx: &Context) -> Check {
    let rounds = crate::seed::rounds(1);
    for seed in crate::seed::first()..crate::seed::first() + rounds {
        let ctx = ctx.another().await?;
        round(&ctx, seed).await.map_err(|failure| failure.during(format!("LEASEHOLD_SEED={seed}")))?;
    }
    Ok(())
}

async fn round(ctx: &Context, seed: u64) -> Check {
    let clock = ctx.clock().clone();
    let recorder = Arc::new(Recorder::new(clock.clone()));
    let mut ttl = ctx.clamp_ttl(Duration::from_millis(if ctx.movable() { 1000 } else { 800 }));
    let rates = FaultRates { loses_reply: 10, loses_request: 3, refused: 3, late: (10, ttl / 8) };
    let claims = if ctx.movable() || crate::seed::scale() > 1 { CLAIMS } else { CLAIMS / 2 };
    // Fewer claims are granted on a store without a queue, and in real time, where a busy machine causes timeouts.
    let divisor = match ctx.features.capabilities.queueing {
        Queueing::Never if clock.runs() => 16,
        Queueing::Never => 2,
        _ if clock.runs() => 10,
        _ => 1,
    };
    let all = u64::from(TASKS) * claims;
    let min = MinActivity { grants: all / 4 / divisor, contended: all / 8 / divisor, faults: all / 8 };
    let task = |number| {
        let client = if number % 2 == 0 { &ctx.one } else { &ctx.two };
        let rng = fastrand::Rng::with_seed(seed * 1000 + u64::from(number));
        let store = Chaos::new(client.store(), clock.clone(), rates, seed * 2000 + u64::from(number));
        Task { number, ctx, store, recorder: Arc::clone(&recorder), clock: clock.clone(), rng, ttl }
    };
    let mut tasks: Vec<Task<'_>> = (1..=TASKS).map(task).collect();
    // The amount of contention depends on scheduling, so the history grows until it has enough.
    let mut batch = 0;
    let report = loop {
        run_batch(ctx, ttl, &mut tasks, batch * claims + 1..=(batch + 1) * claims).await?;
        batch += 1;
        let report = check_history(&recorder.records());
        if batch == MAX_BATCHES || !report.violations.is_empty() || report.judge(&min).is_ok() {
            break report;
        }
        // A slow server's grants may have ended before they arrived.
        if !ctx.movable() {
            ttl = ctx.clamp_ttl(2 * ttl).min(ctx.short());
            tasks.iter_mut().for_each(|task| task.ttl = ttl);
        }
    };
    eprintln!("workload: {report}");
    if let Err(failure) = report.judge(&min) {
        return Err(failure.during(save_history(&recorder)?));
    }
    expect_empty_store(ctx, ttl).await
}

/// Runs all tasks concurrently, each making the claims with these numbers.
async fn run_batch(
    ctx: &Context,
    ttl: Duration,
    tasks: &mut [Task<'_>],
    numbers: RangeInclusive<u64>,
) -> Check {
    let tasks = futures_util::future::join_all(tasks.iter_mut().map(|task| task.run(numbers.clone())));
    // A frozen clock must be advanced, or no lease would expire and no task would wake up.
    let time = async {
        while !ctx.clock().runs() {
            tokio::time::sleep(Duration::from_millis(1)).await;
            ctx.advance(ttl / 50).await;
        }
        std::future::pending::<()>().await;
    };
    let done = tokio::select! { done = tasks => done, () = time => Vec::new() };
    done.into_iter().collect()
}

/// Saves a rejected history to a file for debugging.
fn save_history(recorder: &Recorder) -> Check<String> {
    let path = std::env::temp_dir().join(format!("leasehold-{}.history", std::process::id()));
    drop(std::fs::remove_file(&path));
    let mut writer = crate::HistoryWriter::open(&path)?;
    recorder.records().iter().try_for_each(|record| writer.write(record))?;
    Ok(format!("the history in {}", path.display()))
}

/// Checks that dead holders and waiters expire and leave nothing behind.
async fn expect_empty_store(ctx: &Context, ttl: Duration) -> Check {
    let empty = || async {
        for (text, _) in NAMES {
            let snapshot = ctx.one.inspect(&name(text)?).await?;
            if !snapshot.holders.is_empty() || !snapshot.waiters.is_empty() {
                return Ok(None);
            }
        }
        Ok(ctx.two.list("", None).await?.is_empty().then_some(()))
    };
    ctx.eventually("the expiry of all remaining claims", ttl.max(WAITER_TTL), empty).await
}

/// A task that acts as an independent process.
struct Task<'a> {
    number: u32,
    ctx: &'a Context,
    store: Chaos,
    recorder: Arc<Recorder>,
    clock: Clock,
    rng: fastrand::Rng,
    ttl: Duration,
}

async fn maybe_dropped<T>(polls: Option<usize>, future: impl Future<Output = T>) -> Option<T> {
    match polls {
        Some(polls) => drop_after(polls, future).await,
        None => Some(future.await),
    }
}

/// The result of an acquire attempt.
enum Outcome {
    Granted(Token, BootTime),
    GaveUp,
}

impl Task<'_> {
    async fn run(&mut self, mut numbers: RangeInclusive<u64>) -> Check {
        while let Some(number) = numbers.next() {
            if self.ctx.features.capabilities.atomic_batch && self.rng.u8(..6) == 0 {
                let numbers: Vec<u64> = [number].into_iter().chain(numbers.next()).collect();
                self.claim_batch(&numbers).await?;
                continue;
            }
            let claim = self.random_claim()?;
            let outcome = self.acquire(number, &claim).await?;
            match outcome {
                Outcome::Granted(token, valid_until) => self.hold(number, &claim, token, valid_until).await?,
                Outcome::GaveUp => {
                    self.record(number, EventKind::GaveUp);
                    self.release(number, &claim).await;
                }
            }
        }
        self.recorder.fault(self.number, &format!("{} faults in total", self.store.injected()));
        Ok(())
    }

    /// Claims several locks atomically, each with its own claim number.
    async fn claim_batch(&mut self, numbers: &[u64]) -> Check {
        let mut claims = Vec::new();
        for (_, (text, permits)) in numbers.iter().zip(NAMES) {
            let lock_mode = if permits == 0 { LockMode::EXCLUSIVE } else { LockMode::permits(1, permits)? };
            let claim = Claim {
                lock_mode,
                queue_policy: QueuePolicy::Now,
                ttl: self.ttl,
                ..self.ctx.claim(&name(text)?)
            };
            claims.push(claim);
        }
        // Use either order, as two unrelated programs might.
        if self.rng.bool() {
            claims.reverse();
        }
        let mut held = None;
        for attempt in 1..=self.rng.u32(1..12) {
            for (number, claim) in numbers.iter().zip(&claims) {
                self.recorder.asked(self.number, *number, attempt, claim);
            }
            let sent = self.clock.now();
            let polls = self.random_drop();
            match maybe_dropped(polls, self.store.claim_all(&claims)).await {
                Some(Ok(BatchResult::All(statuses))) => {
                    held = Some((sent, statuses));
                    break;
                }
                Some(Ok(BatchResult::None { index, status })) => {
                    self.wait(&claims[index], &status.cursor).await
                }
                Some(Err(_)) | None => self.recorder.fault(self.number, "fault in a batch"),
            }
        }
        let mut until = self.clock.now();
        for (at, number) in numbers.iter().enumerate() {
            let state = held.as_ref().map(|(sent, statuses)| (*sent, &statuses[at].state));
            match state {
                Some((sent, State::Granted(grant)))
                    if self.clock.now() < Self::valid_until(sent, grant.ttl) =>
                {
                    let valid_until = Self::valid_until(sent, grant.ttl);
                    self.record(*number, EventKind::Granted { token: grant.token, valid_until });
                    until = self.clock.now().after(self.ttl.mul_f64(self.rng.f64() / 4.0)).min(valid_until);
                }
                Some((_, State::Granted(_))) | None => self.record(*number, EventKind::GaveUp),
                Some((_, other)) => return Err(Failure::new(format!("all are granted, but {other:?}"))),
            }
        }
        self.clock.sleep_until(until).await;
        for (number, claim) in numbers.iter().zip(&claims) {
            self.release(*number, claim).await;
        }
        Ok(())
    }

    fn record(&self, number: u64, what: EventKind) {
        self.recorder.record(self.number, number, what);
    }

    fn random_claim(&mut self) -> Check<Claim> {
        let capabilities = &self.ctx.features.capabilities;
        let names = if capabilities.lock_modes == LockModeSupport::Any { NAMES.len() } else { 1 };
        let (text, permits) = NAMES[self.rng.usize(..names)];
        let lock_mode = match permits {
            0 if names > 1 && text != NAMES[0].0 && self.rng.bool() => LockMode::SHARED,
            0 => LockMode::EXCLUSIVE,
            of => LockMode::permits(self.rng.u32(1..=2), self.rng.u32(of - 1..=of + 1))?,
        };
        let turns = [QueuePolicy::Now, QueuePolicy::Any, QueuePolicy::Fifo, QueuePolicy::Fifo];
        let turns = if capabilities.queueing == Queueing::Never { &turns[..2] } else { &turns };
        let queue_policy = turns[self.rng.usize(..turns.len())];
        Ok(Claim { lock_mode, queue_policy, ttl: self.ttl, ..self.ctx.claim(&name(text)?) })
    }

    /// Randomly returns a number of polls after which to drop a future.
    fn random_drop(&mut self) -> Option<usize> {
        (self.rng.u8(..20) == 0).then(|| self.rng.usize(..3))
    }

    /// Returns the validity deadline of a grant that was requested at `sent`.
    fn valid_until(sent: BootTime, ttl: Duration) -> BootTime {
        sent.after(ttl.mul_f64(0.99).saturating_sub(Duration::from_millis(2)))
    }

    async fn acquire(&mut self, number: u64, claim: &Claim) -> Check<Outcome> {
        let attempts = self.rng.u32(1..12);
        for attempt in 1..=attempts {
            self.recorder.asked(self.number, number, attempt, claim);
            let sent = self.clock.now();
            let polls = self.random_drop();
            let status = match maybe_dropped(polls, self.store.claim(claim, ClaimKind::Ordinary)).await {
                Some(Ok(status)) => status,
                // Unknown outcome, error or dropped future: retry with the same id.
                failed => {
                    let what = if failed.is_some() { "fault in a claim" } else { "dropped a claim" };
                    self.recorder.fault(self.number, what);
                    continue;
                }
            };
            match status.state {
                State::Granted(grant) => {
                    let valid_until = Self::valid_until(sent, grant.ttl);
                    if self.clock.now() >= valid_until {
                        // The response arrived after the validity deadline.
                        return Ok(Outcome::GaveUp);
                    }
                    self.record(number, EventKind::Granted { token: grant.token, valid_until });
                    return Ok(Outcome::Granted(grant.token, valid_until));
                }
                State::Waiting { .. } if claim.queue_policy == QueuePolicy::Now => {
                    return Ok(Outcome::GaveUp);
                }
                State::Waiting { .. } => {
                    self.record(number, EventKind::Queued);
                    self.wait(claim, &status.cursor).await;
                }
                // An earlier response was lost and its short grant has expired.
                State::Spent => return Ok(Outcome::GaveUp),
                other => return Err(Failure::new(format!("a workload without cooldowns got {other:?}"))),
            }
        }
        Ok(Outcome::GaveUp)
    }

    /// Waits for a change, but returns in time to refresh the queue position.
    async fn wait(&mut self, claim: &Claim, cursor: &Cursor) {
        let refresh = self.clock.now().after(WAITER_TTL / 4);
        // A failed wait just causes a retry.
        tokio::select! {
            woken = self.store.changed(&claim.name, cursor) => drop(woken),
            () = self.clock.sleep_until(refresh) => {}
        }
    }

    async fn hold(&mut self, number: u64, claim: &Claim, token: Token, mut valid_until: BootTime) -> Check {
        let work = |rng: &mut fastrand::Rng, ttl: Duration| ttl.mul_f64(rng.f64() / 4.0);
        for _ in 0..self.rng.u8(..3) {
            let until = self.clock.now().after(work(&mut self.rng, self.ttl));
            self.clock.sleep_until(until.min(valid_until)).await;
            let sent = self.clock.now();
            let responses = self.store.renew(&[Renew::first(claim, token)]).await;
            match responses.into_iter().next() {
                Some(Ok(Renewal::Kept { ttl, .. })) if self.clock.now() < valid_until => {
                    valid_until = Self::valid_until(sent, ttl);
                    self.record(number, EventKind::Renewed { valid_until });
                }
                Some(Ok(Renewal::Lost)) => {
                    let late = self.clock.now() >= valid_until;
                    self.record(number, EventKind::Lost);
                    ensure!(late, "a valid lease was lost without a release");
                    break;
                }
                // The lease had already expired locally.
                Some(Ok(Renewal::Kept { .. })) => break,
                Some(Err(_)) => self.recorder.fault(self.number, "fault in a renewal"),
                None => return Err(Failure::new("a renewal returned no result")),
            }
        }
        let until = self.clock.now().after(work(&mut self.rng, self.ttl)).min(valid_until);
        self.clock.sleep_until(until).await;
        if self.rng.u8(..10) == 0 {
            // Simulate a crash: stop working without releasing.
            self.recorder.fault(self.number, "died with its lease");
            return Ok(());
        }
        self.release(number, claim).await;
        Ok(())
    }

    /// Retries the release until the store acknowledges it, as real clients do in the background.
    async fn release(&mut self, number: u64, claim: &Claim) {
        self.record(number, EventKind::ReleaseCalled);
        loop {
            let polls = self.random_drop();
            let release = self.store.release(&claim.name, claim.id, ReleaseMode::Open);
            match maybe_dropped(polls, release).await {
                Some(Ok(_)) => break,
                Some(Err(_)) => self.recorder.fault(self.number, "fault in a release"),
                None => self.recorder.fault(self.number, "dropped a release"),
            }
        }
        self.record(number, EventKind::Released);
    }
}
