//! Model-based test: runs random operations on a store and on the memory store, which must agree on every
//! response.

mod compare;
mod crowd;
mod fresh;
mod steps;

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use leasehold_core::{
    BatchResult, Claim, ClaimId, ClaimKind, ClaimStatus, Cursor, Error, LockDelay, LockMode, LockModeSupport,
    LockName, MemoryStore, Note, QueuePolicy, Release, ReleaseMode, Renew, ServerTime, Snapshot, State,
    Store, Tenure, Token,
};

use self::compare::{TokenTracker, renewals, snapshots, states};
use self::crowd::generate_crowded;
use self::steps::{ClaimParams, SLOTS, Step, generate};
use crate::context::{Context, name};
use crate::{Check, Failure, drop_after, ensure};

super::cases! {
    random_operations_agree_with_the_model [Frozen, PerClaim, Unwatched],
    random_operations_among_many_holders_agree_with_the_model [Frozen, PerClaim, Unwatched, LockModes],
}

const ROUNDS: u64 = 30;
const CROWDED_ROUNDS: u64 = 6;
const STEPS: usize = 80;
/// Maximum runs spent on shrinking a failure.
const MAX_SHRINK_RUNS: usize = 400;

async fn random_operations_agree_with_the_model(ctx: &Context) -> Check {
    let first = crate::seed::first();
    let rounds = ctx.rounds(ROUNDS);
    let mut coverage = BTreeMap::new();
    for seed in first..first + rounds {
        let steps = generate(seed, STEPS, &ctx.features.capabilities);
        match run(ctx, &steps).await? {
            Ok(seen) => {
                seen.into_iter().for_each(|(what, times)| *coverage.entry(what).or_insert(0) += times)
            }
            Err(disagreement) => return Err(shrink(ctx, seed, steps, disagreement).await?),
        }
    }
    eprintln!("random operations: {rounds} rounds of {STEPS} agreed: {coverage:?}");
    // Check coverage, because a generator that reaches nothing would always agree.
    let capabilities = &ctx.features.capabilities;
    let mut wanted = vec![
        "granted",
        "repeated",
        "waiting",
        "spent",
        "kept",
        "lost",
        "ready",
        "fresh",
        "persisted",
        "settled",
    ];
    wanted.extend(capabilities.atomic_batch.then_some(["all", "none"]).into_iter().flatten());
    wanted.extend((capabilities.lock_modes == LockModeSupport::Any).then_some("mixed limits"));
    wanted.extend(capabilities.conversion.then_some("reshaped"));
    wanted.extend(capabilities.transfer.then_some("succeeded"));
    wanted.extend(ctx.features.direct_handoff.then_some("passed on"));
    for what in wanted {
        ensure!(
            rounds < ROUNDS || coverage.contains_key(what),
            "no response was ever {what:?}: {coverage:?}"
        );
    }
    Ok(())
}

async fn random_operations_among_many_holders_agree_with_the_model(ctx: &Context) -> Check {
    let first = crate::seed::first();
    let rounds = ctx.rounds(CROWDED_ROUNDS);
    let mut was_crowded = false;
    for seed in first..first + rounds {
        let steps = generate_crowded(seed, STEPS, &ctx.features.capabilities)?;
        match run(ctx, &steps).await? {
            Ok(seen) => was_crowded |= seen.contains_key("many holders"),
            Err(disagreement) => return Err(shrink(ctx, seed, steps, disagreement).await?),
        }
    }
    ensure!(rounds < CROWDED_ROUNDS || was_crowded, "no lock ever had many holders");
    Ok(())
}

/// The step at which the store and the model differ, and how.
struct Disagreement {
    at: usize,
    what: Failure,
}

type Coverage = BTreeMap<&'static str, u64>;

/// Shrinks a failing sequence by removing one step at a time, and returns the failure report.
async fn shrink(ctx: &Context, seed: u64, mut steps: Vec<Step>, mut last: Disagreement) -> Check<Failure> {
    steps.truncate(last.at + 1);
    let mut runs = 0;
    let mut at = steps.len();
    while at > 0 && runs < MAX_SHRINK_RUNS {
        at -= 1;
        let mut shorter = steps.clone();
        shorter.remove(at);
        runs += 1;
        if let Err(disagreement) = run(ctx, &shorter).await? {
            shorter.truncate(disagreement.at + 1);
            steps = shorter;
            last = disagreement;
            at = at.min(steps.len());
        }
    }
    let trace: Vec<String> = steps.iter().map(|step| format!("  {step:?}")).collect();
    let trace = trace.join("\n");
    Ok(Failure::new(format!("{}\nafter these steps (LEASEHOLD_SEED={seed}):\n{trace}", last.what)))
}

async fn run(ctx: &Context, steps: &[Step]) -> Check<Result<Coverage, Disagreement>> {
    let ctx = ctx.another().await?;
    let mut pair = Pair::new(&ctx);
    for (at, step) in steps.iter().enumerate() {
        if let Err(what) = pair.step(step, at).await {
            return Ok(Err(Disagreement { at, what }));
        }
    }
    match pair.end().await {
        Ok(()) => Ok(Ok(pair.coverage)),
        Err(what) => Ok(Err(Disagreement { at: steps.len(), what })),
    }
}

/// A claim with its tokens and cursors, which differ between the store and the model.
struct Submitted {
    claim: Claim,
    tokens: Option<(Token, Token)>,
    cursors: (Cursor, Cursor),
    /// Whether `claim_fresh` granted it, and it has not been persisted since.
    fresh: bool,
}

/// The store under test and its model, sharing one clock.
struct Pair<'a> {
    ctx: &'a Context,
    model: MemoryStore,
    slots: HashMap<usize, Submitted>,
    /// The claims that joined a queue, as they were sent then, and whether each listens for notifications.
    queued: HashMap<ClaimId, (Claim, bool)>,
    last_tokens: TokenTracker,
    coverage: Coverage,
    calls: usize,
}

impl<'a> Pair<'a> {
    fn new(ctx: &'a Context) -> Self {
        let model = MemoryStore::with_clock(ctx.clock().clone());
        Self {
            ctx,
            model,
            slots: HashMap::new(),
            queued: HashMap::new(),
            last_tokens: TokenTracker::default(),
            coverage: Coverage::new(),
            calls: 0,
        }
    }

    /// Returns the store, alternating between its two clients.
    fn store(&mut self) -> &'a dyn Store {
        self.calls += 1;
        if self.calls.is_multiple_of(2) { &*self.ctx.one } else { &*self.ctx.two }
    }

    fn count(&mut self, what: &'static str) {
        *self.coverage.entry(what).or_insert(0) += 1;
    }

    async fn step(&mut self, step: &Step, at: usize) -> Check {
        match step {
            Step::Transfer { slot, .. } | Step::Repeat(slot) | Step::Convert { slot, .. } => {
                self.prepare_repeat(&[*slot], at).await?;
            }
            Step::RepeatBatch(slots) => self.prepare_repeat(slots, at).await?,
            _ => {}
        }
        match step {
            Step::Fresh(batch) => self.claim_fresh(batch, at).await,
            Step::Submit { slot, params } => {
                let claim = self.new_claim(params, 8 * at)?;
                self.put(*slot, claim);
                self.claim(*slot).await
            }
            Step::Transfer { slot, params, same_mode } => self.transfer(*slot, params, *same_mode, at).await,
            Step::Repeat(slot) => self.claim(*slot).await,
            Step::Convert { slot, lock_mode, queue_policy, newer } => {
                self.convert(*slot, *lock_mode, *queue_policy, *newer).await
            }
            Step::Batch { slot, params } => {
                let slots: Vec<usize> = (0..params.len()).map(|number| (slot + number) % SLOTS).collect();
                for (number, (slot, params)) in slots.iter().zip(params).enumerate() {
                    let claim = self.new_claim(params, 8 * at + number)?;
                    self.put(*slot, claim);
                }
                self.claim_batch(&slots).await
            }
            Step::RepeatBatch(slots) => self.claim_batch(slots).await,
            Step::Renew(slots) => self.renew(slots, at).await,
            Step::Release { slot, cooldown } => self.release(*slot, *cooldown).await,
            Step::Wait(slot) => self.wait(*slot).await,
            Step::Advance(by) => {
                self.ctx.clock().advance(*by);
                Ok(())
            }
            Step::Wall(micros) => {
                if !self.ctx.features.one_clock {
                    self.ctx.clock().step_wall(*micros);
                }
                Ok(())
            }
            Step::List(prefix) => self.list(prefix).await,
        }
    }

    fn new_claim(&self, params: &ClaimParams, number: usize) -> Check<Claim> {
        let ClaimParams { name: text, queue_policy, lock_mode, ttl, tokens, late, lock_delay } = params;
        let wall = self.ctx.clock().wall_micros();
        let limit = if *late { wall.saturating_sub(1000) } else { wall + 3_600_000_000 };
        Ok(Claim {
            id: ClaimId::from_bytes((1 + number as u128).to_be_bytes()),
            queue_policy: *queue_policy,
            lock_mode: *lock_mode,
            ttl: *ttl,
            tokens: *tokens,
            lock_delay: *lock_delay,
            not_after: Some(ServerTime::from_micros(limit)),
            ..self.ctx.claim(&name(text)?)
        })
    }

    fn put(&mut self, slot: usize, claim: Claim) {
        let cursors = (Cursor::default(), Cursor::default());
        self.slots.insert(slot, Submitted { claim, tokens: None, cursors, fresh: false });
    }

    async fn transfer(&mut self, slot: usize, params: &ClaimParams, same_mode: bool, at: usize) -> Check {
        let Some(Submitted { claim: old, .. }) = self.slots.get(&slot) else { return Ok(()) };
        let lock_mode = if same_mode { old.lock_mode } else { params.lock_mode };
        let claim = Claim {
            name: old.name.clone(),
            lock_mode,
            succeeds: Some(old.id),
            ..self.new_claim(params, 8 * at)?
        };
        self.put(slot, claim);
        self.count("succeeded");
        self.claim(slot).await
    }

    async fn convert(
        &mut self,
        slot: usize,
        lock_mode: LockMode,
        queue_policy: QueuePolicy,
        newer: bool,
    ) -> Check {
        let Some(submitted) = self.slots.get_mut(&slot) else { return Ok(()) };
        let was = submitted.claim.clone();
        let mode_sequence = if newer { was.mode_sequence + 1 } else { was.mode_sequence.saturating_sub(1) };
        submitted.claim = Claim { lock_mode, mode_sequence, queue_policy, ..was.clone() };
        self.claim(slot).await?;
        self.count("reshaped");
        match self.slots.get_mut(&slot) {
            Some(submitted) if !newer => submitted.claim = was,
            _ => {}
        }
        Ok(())
    }

    async fn claim_batch(&mut self, slots: &[usize]) -> Check {
        let mut slots = slots.to_vec();
        slots.retain(|slot| self.slots.contains_key(slot));
        let claims: Vec<Claim> =
            slots.iter().filter_map(|slot| Some(self.slots.get(slot)?.claim.clone())).collect();
        let responses = (self.store().claim_all(&claims).await, self.model.claim_all(&claims).await);
        match responses {
            (Ok(BatchResult::All(one)), Ok(BatchResult::All(model))) => {
                ensure!(one.len() == model.len(), "{one:?}, but the model has {model:?}");
                for (slot, (one, model)) in slots.iter().zip(one.into_iter().zip(model)) {
                    self.compare_status(*slot, one, model)?;
                }
                self.count("all");
            }
            (
                Ok(BatchResult::None { index, status: one }),
                Ok(BatchResult::None { index: other, status: model }),
            ) => {
                ensure!(index == other, "claim {index} is blocked, but the model has {other}");
                self.compare_status(slots[index], one, model)?;
                self.count("none");
            }
            (Err(one), Err(model)) => {
                ensure!(
                    one.code() == model.code(),
                    "rejected with {one}, but the model rejects it with {model}"
                );
                self.count("refused");
            }
            (one, model) => return Err(Failure::new(format!("{one:?}, but the model has {model:?}"))),
        }
        for claim in &claims {
            self.compare_snapshots(&claim.name).await?;
        }
        Ok(())
    }

    async fn claim(&mut self, slot: usize) -> Check {
        let alternating = self.store();
        let same = if slot.is_multiple_of(2) { &*self.ctx.one } else { &*self.ctx.two };
        let store = if self.ctx.features.quorum { same } else { alternating };
        let Some(Submitted { claim, .. }) = self.slots.get(&slot) else { return Ok(()) };
        let claim = claim.clone();
        let waited = self.model.inspect(&claim.name).await?.waiters.iter().any(|entry| entry.id == claim.id);
        let responses = (
            store.claim(&claim, ClaimKind::Ordinary).await,
            self.model.claim(&claim, ClaimKind::Ordinary).await,
        );
        self.compare_responses(slot, &claim, waited, responses)?;
        self.compare_snapshots(&claim.name).await
    }

    /// Compares the responses to a slot's claim, which was already in the queue if `waited` is set.
    fn compare_responses(
        &mut self,
        slot: usize,
        claim: &Claim,
        waited: bool,
        responses: (Result<ClaimStatus, Error>, Result<ClaimStatus, Error>),
    ) -> Check {
        let (one, model) = match responses {
            (Ok(one), Ok(model)) => (one, model),
            (Err(one), Err(model)) => {
                ensure!(
                    one.code() == model.code(),
                    "rejected with {one}, but the model rejects it with {model}"
                );
                self.count("refused");
                return Ok(());
            }
            (one, model) => return Err(Failure::new(format!("{one:?}, but the model has {model:?}"))),
        };
        if matches!(one.state, State::Waiting { .. } | State::Closed(_)) {
            let listens = claim.queue_policy != QueuePolicy::Now;
            if waited && let Some((_, listened)) = self.queued.get_mut(&claim.id) {
                *listened = listens;
            } else {
                self.queued.insert(claim.id, (claim.clone(), listens));
            }
        }
        self.compare_status(slot, one, model)
    }

    /// Mirrors a direct handoff in the model, by sending the claim that the store granted during the release.
    async fn mirror_handoff(&mut self, name: &LockName) -> Check {
        let Snapshot { holders, waiters, closed, .. } = self.model.inspect(name).await?;
        let first = waiters.first().filter(|_| holders.is_empty() && closed.is_none());
        if let Some((claim, true)) = first.and_then(|first| self.queued.get(&first.id))
            && claim.lock_mode == LockMode::EXCLUSIVE
            && claim.lock_delay == LockDelay::NONE
            && claim.succeeds.is_none()
            // For any other waiter, the store may choose.
            && (claim.queue_policy == QueuePolicy::Fifo || !self.ctx.one.inspect(name).await?.holders.is_empty())
        {
            let status = self.model.claim(claim, ClaimKind::Ordinary).await?;
            ensure!(matches!(status.state, State::Granted(_)), "{status:?} in the model");
            self.count("passed on");
        }
        Ok(())
    }

    /// Compares the status of a slot's claim, and records its tokens and cursors.
    fn compare_status(&mut self, slot: usize, one: ClaimStatus, model: ClaimStatus) -> Check {
        let Some(submitted) = self.slots.get_mut(&slot) else { return Ok(()) };
        let what = states(&one.state, &model.state)?;
        if let (State::Granted(one), State::Granted(model)) = (&one.state, &model.state) {
            let tokens = (one.token, model.token);
            match submitted.tokens {
                // Both tokens are unchanged, so this is a repeated grant.
                Some(before) if before == tokens => *self.coverage.entry("repeated").or_insert(0) += 1,
                // Tombstones expire, so a claim that returns much later is granted again. It must then get a
                // new token in both.
                _ => self.last_tokens.granted(&submitted.claim.name, one, model)?,
            }
            submitted.tokens = Some(tokens);
        }
        submitted.cursors = (one.cursor, model.cursor);
        self.count(what);
        Ok(())
    }

    async fn renew(&mut self, slots: &[usize], at: usize) -> Check {
        let mut one = Vec::new();
        let mut model = Vec::new();
        for slot in slots {
            let Some(Submitted { claim, tokens, .. }) = self.slots.get(slot) else { continue };
            let Some(some) = Token::new(1) else { continue };
            let tokens = tokens.unwrap_or((some, some));
            let note = Note::parse(&format!("step {at}"))?;
            let renew = |token| Renew {
                claim: std::sync::Arc::new(claim.clone()),
                tenure: Tenure { count: 1 + u32::from(at.is_multiple_of(2)), token, note: note.clone() },
                renewals: 0,
            };
            one.push(renew(tokens.0));
            model.push(renew(tokens.1));
        }
        // Only the client that took a fresh lease knows its id.
        let store = if slots.iter().any(|slot| self.is_fresh(*slot)) { &*self.ctx.one } else { self.store() };
        let responses = (store.renew(&one).await, self.model.renew(&model).await);
        for what in renewals(responses.0, responses.1)? {
            self.count(what);
        }
        let names: Vec<LockName> = one.iter().map(|renew| renew.claim.name.clone()).collect();
        for name in names {
            self.compare_snapshots(&name).await?;
        }
        Ok(())
    }

    async fn release(&mut self, slot: usize, cooldown: Option<Duration>) -> Check {
        let Some(Submitted { claim, .. }) = self.slots.get(&slot) else { return Ok(()) };
        let name = claim.name.clone();
        let id = claim.id;
        let mode = || match cooldown {
            Some(lasting) => ReleaseMode::Closed { lasting, note: Note::NONE },
            None => ReleaseMode::Open,
        };
        let one = match (self.is_fresh(slot), cooldown) {
            (true, None) => {
                let ended = self.ctx.one.settle(std::slice::from_ref(claim)).await?.swap_remove(0);
                self.count("settled");
                ended
            }
            (true, Some(_)) => self.ctx.one.release(&name, id, mode()).await?,
            (false, _) => self.store().release(&name, id, mode()).await?,
        };
        if self.is_fresh(slot) {
            self.slots.remove(&slot);
        }
        let model = self.model.release(&name, id, mode()).await?;
        ensure!(one == model, "{one:?}, but the model has {model:?}");
        self.count("released");
        if self.ctx.features.direct_handoff && one == Release::Released {
            self.mirror_handoff(&name).await?;
        }
        self.compare_snapshots(&name).await
    }

    /// Checks that a wait that has ended in the model also ends in the store. The reverse is not checked,
    /// because a store may wake early.
    async fn wait(&mut self, slot: usize) -> Check {
        let store = self.store();
        let Some(Submitted { claim, cursors, .. }) = self.slots.get(&slot) else { return Ok(()) };
        let name = claim.name.clone();
        if cursors.0 == Cursor::default()
            || drop_after(1, self.model.changed(&name, &cursors.1)).await.is_none()
        {
            return Ok(());
        }
        self.ctx
            .soon("the end of a wait that has ended in the model", store.changed(&name, &cursors.0))
            .await??;
        self.count("ready");
        Ok(())
    }

    async fn list(&mut self, prefix: &str) -> Check {
        let one = self.store().list(prefix, None).await?;
        let model = self.model.list(prefix, None).await?;
        ensure!(one == model, "the list is {one:?}, but the model has {model:?}");
        Ok(())
    }

    async fn compare_snapshots(&mut self, name: &LockName) -> Check {
        let one = self.store().inspect(name).await?;
        let model = self.model.inspect(name).await?;
        let limits = model.holders.iter().filter_map(|entry| entry.lock_mode.limit());
        if limits.clone().min() != limits.max() {
            self.count("mixed limits");
        }
        if model.holders.len() >= SLOTS {
            self.count("many holders");
        }
        snapshots(&one, &model)
    }

    /// Lets everything expire, and checks that nothing remains.
    async fn end(&mut self) -> Check {
        for slot in 0..SLOTS {
            self.wait(slot).await?;
        }
        self.list("").await?;
        self.ctx.clock().advance(Duration::from_secs(3600));
        self.list("").await?;
        let left = self.store().list("", None).await?;
        ensure!(left.is_empty(), "everything has expired, but the store lists {left:?}");
        Ok(())
    }
}
