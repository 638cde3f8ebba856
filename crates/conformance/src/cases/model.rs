//! Model-based test: runs random operations on a store and on the memory store, which must agree on every
//! response.

mod compare;
mod steps;

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use leasehold_core::{
    BatchResult, Claim, ClaimId, ClaimStatus, Cursor, LockDelay, LockMode, LockName, MemoryStore, Note,
    QueuePolicy, Release, ReleaseMode, Renew, ServerTime, Snapshot, State, Store, Tenure, Token,
};

use self::compare::{Agreed, renewals, snapshots, standings};
use self::steps::{Asked, SLOTS, Step, generate};
use crate::context::{Bench, name};
use crate::{Check, Failure, drop_after, ensure};

super::cases! {
    random_operations_agree_with_the_model [Frozen, PerClaim],
}

const ROUNDS: u64 = 30;
const STEPS: usize = 60;
/// Maximum runs spent on shrinking a failure.
const SHRINKS: usize = 400;

async fn random_operations_agree_with_the_model(bench: &Bench) -> Check {
    let first = crate::seed::first();
    let rounds = bench.rounds(ROUNDS);
    let mut met = BTreeMap::new();
    for seed in first..first + rounds {
        let steps = generate(seed, STEPS, &bench.offer.capabilities);
        match run(bench, &steps).await? {
            Ok(seen) => seen.into_iter().for_each(|(what, times)| *met.entry(what).or_insert(0) += times),
            Err(disagreement) => return Err(tell(bench, seed, steps, disagreement).await?),
        }
    }
    eprintln!("random operations: {rounds} rounds of {STEPS} agreed: {met:?}");
    // Check coverage, because a generator that reaches nothing would always agree.
    let may = &bench.offer.capabilities;
    let mut wanted = vec!["granted", "repeated", "waiting", "spent", "kept", "lost", "ready"];
    wanted.extend(may.together.then_some(["all", "none"]).into_iter().flatten());
    wanted.extend(may.reshaping.then_some("reshaped"));
    wanted.extend(may.succession.then_some("succeeded"));
    wanted.extend(bench.offer.passes_on.then_some("passed on"));
    for what in wanted {
        ensure!(rounds < ROUNDS || met.contains_key(what), "no answer was ever {what:?}: {met:?}");
    }
    Ok(())
}

/// The step at which the store and the model differ, and how.
struct Disagreement {
    at: usize,
    what: Failure,
}

type Met = BTreeMap<&'static str, u64>;

/// Shrinks a failing sequence by removing one step at a time, and returns the failure report.
async fn tell(bench: &Bench, seed: u64, mut steps: Vec<Step>, mut last: Disagreement) -> Check<Failure> {
    steps.truncate(last.at + 1);
    let mut runs = 0;
    let mut at = steps.len();
    while at > 0 && runs < SHRINKS {
        at -= 1;
        let mut shorter = steps.clone();
        shorter.remove(at);
        runs += 1;
        if let Err(disagreement) = run(bench, &shorter).await? {
            shorter.truncate(disagreement.at + 1);
            (steps, last) = (shorter, disagreement);
            at = at.min(steps.len());
        }
    }
    let story: Vec<String> = steps.iter().map(|step| format!("  {step:?}")).collect();
    let story = story.join("\n");
    Ok(Failure::new(format!("{}\nafter these steps (LEASEHOLD_SEED={seed}):\n{story}", last.what)))
}

async fn run(bench: &Bench, steps: &[Step]) -> Check<Result<Met, Disagreement>> {
    let bench = bench.another().await?;
    let mut pair = Pair::new(&bench);
    for (at, step) in steps.iter().enumerate() {
        if let Err(what) = pair.step(step, at).await {
            return Ok(Err(Disagreement { at, what }));
        }
    }
    match pair.end().await {
        Ok(()) => Ok(Ok(pair.met)),
        Err(what) => Ok(Err(Disagreement { at: steps.len(), what })),
    }
}

/// A claim with its tokens and cursors, which differ between the store and the model.
struct Stated {
    claim: Claim,
    tokens: Option<(Token, Token)>,
    cursors: (Cursor, Cursor),
}

/// The store under test and its model, sharing one clock.
struct Pair<'a> {
    bench: &'a Bench,
    model: MemoryStore,
    slots: HashMap<usize, Stated>,
    /// The claims that joined a queue, as they were sent then, and whether each listens for notifications.
    places: HashMap<ClaimId, (Claim, bool)>,
    agreed: Agreed,
    met: Met,
    calls: usize,
}

impl<'a> Pair<'a> {
    fn new(bench: &'a Bench) -> Self {
        let model = MemoryStore::with_clock(bench.clock().clone());
        let (slots, places) = (HashMap::new(), HashMap::new());
        Self { bench, model, slots, places, agreed: Agreed::default(), met: Met::new(), calls: 0 }
    }

    /// Returns the store, alternating between its two clients.
    fn store(&mut self) -> &'a dyn Store {
        self.calls += 1;
        if self.calls.is_multiple_of(2) { &*self.bench.one } else { &*self.bench.two }
    }

    fn meet(&mut self, what: &'static str) {
        *self.met.entry(what).or_insert(0) += 1;
    }

    async fn step(&mut self, step: &Step, at: usize) -> Check {
        match step {
            Step::State { slot, asked } => {
                let claim = self.new_claim(asked, 8 * at)?;
                self.put(*slot, claim);
                self.claim(*slot).await
            }
            Step::Succeed { slot, asked, as_it_is } => self.succeed(*slot, asked, *as_it_is, at).await,
            Step::Again(slot) => self.claim(*slot).await,
            Step::Reshape { slot, share, turn, newer } => self.reshape(*slot, *share, *turn, *newer).await,
            Step::Together { slot, asked } => {
                let slots: Vec<usize> = (0..asked.len()).map(|number| (slot + number) % SLOTS).collect();
                for (number, (slot, asked)) in slots.iter().zip(asked).enumerate() {
                    let claim = self.new_claim(asked, 8 * at + number)?;
                    self.put(*slot, claim);
                }
                self.together(&slots).await
            }
            Step::AgainTogether(slots) => self.together(slots).await,
            Step::Renew(slots) => self.renew(slots, at).await,
            Step::Release { slot, shut } => self.release(*slot, *shut).await,
            Step::Wait(slot) => self.wait(*slot).await,
            Step::Pass(by) => {
                self.bench.clock().advance(*by);
                Ok(())
            }
            Step::Wall(micros) => {
                if !self.bench.offer.one_clock {
                    self.bench.clock().step_wall(*micros);
                }
                Ok(())
            }
            Step::List(prefix) => self.list(prefix).await,
        }
    }

    fn new_claim(&self, asked: &Asked, number: usize) -> Check<Claim> {
        let Asked { name: text, turn, share, ttl, tokens, late, aftermath } = asked;
        let wall = self.bench.clock().wall_micros();
        let limit = if *late { wall.saturating_sub(1000) } else { wall + 3_600_000_000 };
        Ok(Claim {
            id: ClaimId::from_bytes((1 + number as u128).to_be_bytes()),
            turn: *turn,
            share: *share,
            ttl: *ttl,
            tokens: *tokens,
            aftermath: *aftermath,
            not_after: Some(ServerTime::from_micros(limit)),
            ..self.bench.claim(&name(text)?)
        })
    }

    fn put(&mut self, slot: usize, claim: Claim) {
        let cursors = (Cursor::default(), Cursor::default());
        self.slots.insert(slot, Stated { claim, tokens: None, cursors });
    }

    async fn succeed(&mut self, slot: usize, asked: &Asked, as_it_is: bool, at: usize) -> Check {
        let Some(Stated { claim: old, .. }) = self.slots.get(&slot) else { return Ok(()) };
        let share = if as_it_is { old.share } else { asked.share };
        let (succeeds, name) = (Some(old.id), old.name.clone());
        let claim = Claim { name, share, succeeds, ..self.new_claim(asked, 8 * at)? };
        self.put(slot, claim);
        self.meet("succeeded");
        self.claim(slot).await
    }

    async fn reshape(&mut self, slot: usize, share: LockMode, turn: QueuePolicy, newer: bool) -> Check {
        let Some(stated) = self.slots.get_mut(&slot) else { return Ok(()) };
        let was = stated.claim.clone();
        let reshape = if newer { was.reshape + 1 } else { was.reshape.saturating_sub(1) };
        stated.claim = Claim { share, reshape, turn, ..was.clone() };
        self.claim(slot).await?;
        self.meet("reshaped");
        match self.slots.get_mut(&slot) {
            Some(stated) if !newer => stated.claim = was,
            _ => {}
        }
        Ok(())
    }

    async fn together(&mut self, slots: &[usize]) -> Check {
        let mut slots = slots.to_vec();
        slots.retain(|slot| self.slots.contains_key(slot));
        let claims: Vec<Claim> =
            slots.iter().filter_map(|slot| Some(self.slots.get(slot)?.claim.clone())).collect();
        let answers = (self.store().claim_all(&claims).await, self.model.claim_all(&claims).await);
        match answers {
            (Ok(BatchResult::All(one)), Ok(BatchResult::All(model))) => {
                ensure!(one.len() == model.len(), "{one:?}, by the model {model:?}");
                for (slot, (one, model)) in slots.iter().zip(one.into_iter().zip(model)) {
                    self.stands(*slot, one, model)?;
                }
                self.meet("all");
            }
            (
                Ok(BatchResult::None { index, standing: one }),
                Ok(BatchResult::None { index: other, standing: model }),
            ) => {
                ensure!(index == other, "number {index} is in the way, by the model {other}");
                self.stands(slots[index], one, model)?;
                self.meet("none");
            }
            (Err(one), Err(model)) => {
                ensure!(one.code() == model.code(), "refused for {one}, by the model for {model}");
                self.meet("refused");
            }
            (one, model) => return Err(Failure::new(format!("{one:?}, by the model {model:?}"))),
        }
        for claim in &claims {
            self.look(&claim.name).await?;
        }
        Ok(())
    }

    async fn claim(&mut self, slot: usize) -> Check {
        let by_turns = self.store();
        let same = if slot.is_multiple_of(2) { &*self.bench.one } else { &*self.bench.two };
        let store = if self.bench.offer.of_several { same } else { by_turns };
        let Some(Stated { claim, .. }) = self.slots.get(&slot) else { return Ok(()) };
        let claim = claim.clone();
        let waited = self.model.inspect(&claim.name).await?.waiters.iter().any(|entry| entry.id == claim.id);
        let answers = (store.claim(&claim).await, self.model.claim(&claim).await);
        let (one, model): (ClaimStatus, ClaimStatus) = match answers {
            (Ok(one), Ok(model)) => (one, model),
            (Err(one), Err(model)) => {
                ensure!(one.code() == model.code(), "refused for {one}, by the model for {model}");
                self.meet("refused");
                return Ok(());
            }
            (one, model) => return Err(Failure::new(format!("{one:?}, by the model {model:?}"))),
        };
        if matches!(one.state, State::Waiting { .. } | State::Closed(_)) {
            let listens = claim.turn != QueuePolicy::Now;
            if waited && let Some((_, listened)) = self.places.get_mut(&claim.id) {
                *listened = listens;
            } else {
                self.places.insert(claim.id, (claim.clone(), listens));
            }
        }
        self.stands(slot, one, model)?;
        self.look(&claim.name).await
    }

    /// Mirrors a direct handoff in the model, by sending the claim that the store granted during the release.
    async fn pass_on(&mut self, name: &LockName) -> Check {
        let Snapshot { holders, waiters, closed, .. } = self.model.inspect(name).await?;
        let first = waiters.first().filter(|_| holders.is_empty() && closed.is_none());
        if let Some((claim, true)) = first.and_then(|first| self.places.get(&first.id))
            && claim.turn == QueuePolicy::Fifo
            && claim.share == LockMode::EXCLUSIVE
            && claim.aftermath == LockDelay::NONE
            && claim.succeeds.is_none()
        {
            let standing = self.model.claim(claim).await?;
            ensure!(matches!(standing.state, State::Granted(_)), "{standing:?} by the model");
            self.meet("passed on");
        }
        Ok(())
    }

    /// Compares the status of a slot's claim, and records its tokens and cursors.
    fn stands(&mut self, slot: usize, one: ClaimStatus, model: ClaimStatus) -> Check {
        let Some(stated) = self.slots.get_mut(&slot) else { return Ok(()) };
        let what = standings(&one.state, &model.state)?;
        if let (State::Granted(one), State::Granted(model)) = (&one.state, &model.state) {
            let tokens = (one.token, model.token);
            match stated.tokens {
                // Both tokens are unchanged, so this is a repeated grant.
                Some(before) if before == tokens => *self.met.entry("repeated").or_insert(0) += 1,
                // Tombstones expire, so a claim that returns much later is granted again. It must then get a
                // new token in both.
                _ => self.agreed.granted(&stated.claim.name, one, model)?,
            }
            stated.tokens = Some(tokens);
        }
        stated.cursors = (one.cursor, model.cursor);
        self.meet(what);
        Ok(())
    }

    async fn renew(&mut self, slots: &[usize], at: usize) -> Check {
        let (mut one, mut model) = (Vec::new(), Vec::new());
        for slot in slots {
            let Some(Stated { claim, tokens, .. }) = self.slots.get(slot) else { continue };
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
        let answers = (self.store().renew(&one).await, self.model.renew(&model).await);
        for what in renewals(answers.0, answers.1)? {
            self.meet(what);
        }
        let names: Vec<LockName> = one.iter().map(|renew| renew.claim.name.clone()).collect();
        for name in names {
            self.look(&name).await?;
        }
        Ok(())
    }

    async fn release(&mut self, slot: usize, shut: Option<Duration>) -> Check {
        let Some(Stated { claim, .. }) = self.slots.get(&slot) else { return Ok(()) };
        let (name, id) = (claim.name.clone(), claim.id);
        let leave = || match shut {
            Some(lasting) => ReleaseMode::Closed { lasting, note: Note::NONE },
            None => ReleaseMode::Open,
        };
        let one = self.store().release(&name, id, leave()).await?;
        let model = self.model.release(&name, id, leave()).await?;
        ensure!(one == model, "{one:?}, by the model {model:?}");
        self.meet("released");
        if self.bench.offer.passes_on && one == Release::Released {
            self.pass_on(&name).await?;
        }
        self.look(&name).await
    }

    /// Checks that a wait that has ended in the model also ends in the store. The reverse is not checked,
    /// because a store may wake early.
    async fn wait(&mut self, slot: usize) -> Check {
        let store = self.store();
        let Some(Stated { claim, cursors, .. }) = self.slots.get(&slot) else { return Ok(()) };
        let name = claim.name.clone();
        if cursors.0 == Cursor::default()
            || drop_after(1, self.model.changed(&name, &cursors.1)).await.is_none()
        {
            return Ok(());
        }
        self.bench
            .soon("the end of a wait that is over in the model", store.changed(&name, &cursors.0))
            .await??;
        self.meet("ready");
        Ok(())
    }

    async fn list(&mut self, prefix: &str) -> Check {
        let one = self.store().list(prefix, None).await?;
        let model = self.model.list(prefix, None).await?;
        ensure!(one == model, "listed are {one:?}, by the model {model:?}");
        Ok(())
    }

    async fn look(&mut self, name: &LockName) -> Check {
        let one = self.store().inspect(name).await?;
        let model = self.model.inspect(name).await?;
        snapshots(&one, &model)
    }

    /// Lets everything expire, and checks that nothing remains.
    async fn end(&mut self) -> Check {
        for slot in 0..SLOTS {
            self.wait(slot).await?;
        }
        self.list("").await?;
        self.bench.clock().advance(Duration::from_secs(3600));
        self.list("").await?;
        let left = self.store().list("", None).await?;
        ensure!(left.is_empty(), "everything has run out, but {left:?}");
        Ok(())
    }
}
