//! Sweeps the store in the background, and before a client ends if a sweep is due. No request waits for it.
//!
//! A pass that is left unfinished stores its position as a marker, from which any client continues. So even clients that
//! take only a few steps each get through a large store. Clients take [turns](turn), and skip a pass that another is making
//! or has just made.

mod turn;

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use leasehold_core::{BootTime, Ledger, LockName, Marker, MarkerKind, Op, Result, Sweeper, Swept};

use crate::engine::context::Engine;

/// How long a sweep that is due waits, so that a short-lived client has made its requests.
const START_DELAY: Duration = Duration::from_secs(2);
/// How long a client that writes little waits for its next sweep.
const MAX_INTERVAL: Duration = Duration::from_secs(300);
/// The shortest time between two passes.
const MIN_INTERVAL: Duration = Duration::from_secs(30);
/// How long a client sweeps before it stores its position.
const ROUND: Duration = Duration::from_secs(30);
/// How long a client that is ending goes on taking steps.
const LAST_ROUND: Duration = Duration::from_millis(200);
/// The longest delay of a client's end.
const MAX_END_DELAY: Duration = Duration::from_secs(1);
/// The pause after a step that removed nothing, as a multiple of its duration.
const MAX_PAUSE_FACTOR: u32 = 50;
const POSITION_LIFETIME: Duration = Duration::from_secs(30 * 24 * 3600);

/// One of the two passes over a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pass {
    Expired,
    History,
}

/// Sweeps whenever that is due, until the client ends.
pub(crate) async fn run(engine: Rc<Engine>) {
    let sweeps = &engine.shared.sweeps;
    let clock = &engine.clock;
    let Some(sweep) = Sweep::new(&engine) else { return };
    let passes = [
        (Pass::Expired, sweep.sweeper.needs_sweeping()),
        (Pass::History, sweeps.retention.shortest().is_some()),
    ];
    let passes: Vec<_> =
        passes.into_iter().filter_map(|(pass, is_needed)| is_needed.then_some(pass)).collect();
    let mut delay = START_DELAY;
    if passes.is_empty() {
        return;
    }
    let _running = engine.sweeping.lock().await;
    sweeps.enable();
    let mut waiting_since = clock.now();
    while !engine.ending.is_cancelled() {
        let wait = async {
            sweeps.written().await;
            clock.within(MAX_INTERVAL, sweeps.due()).await;
            clock.sleep_until(clock.now().after(delay)).await;
        };
        if engine.ending.run_until_cancelled(wait).await.is_none() && !sweeps.is_due() {
            return;
        }
        sweeps.reset();
        let waited = clock.now().since(waiting_since);
        let mut left = passes.clone();
        while let Some(pass) = left.pop() {
            match sweep.round_in_turn(pass, waited).await {
                Ok(Some(_)) if !engine.ending.is_cancelled() => left.insert(0, pass),
                Ok(_) => {}
                Err(error) => {
                    tracing::debug!(target: "leasehold::sweep", %error, "the sweep will be retried later")
                }
            }
        }
        delay = MIN_INTERVAL;
        waiting_since = clock.now();
    }
}

/// Lets a sweep that is due or under way take its last steps.
pub(crate) async fn finish(engine: &Engine) {
    engine.ending.cancel();
    drop(engine.clock.within(MAX_END_DELAY, engine.sweeping.lock()).await);
}

pub(crate) struct Sweep<'a> {
    engine: &'a Engine,
    ledger: &'a dyn Ledger,
    sweeper: &'a dyn Sweeper,
}

impl<'a> Sweep<'a> {
    /// Returns `None` if the store cannot be swept.
    pub(crate) fn new(engine: &'a Engine) -> Option<Self> {
        let ledger = engine.store.ledger()?;
        Some(Self { engine, ledger, sweeper: ledger.sweeper()? })
    }

    /// Makes a [round](Self::round), unless it is another client's turn.
    async fn round_in_turn(&self, pass: Pass, waited: Duration) -> Result<Option<String>> {
        let shared = &self.engine.shared;
        let name = match pass {
            Pass::Expired => LockName::parse("lh:sweep:turn")?,
            Pass::History => shared.sweeps.retention.turn_name()?,
        };
        let marker = match self.request(turn::take(self.ledger, name, shared.owner.id(), waited)).await {
            Ok(Some(marker)) => marker,
            Ok(None) => return Ok(None),
            // A full store refuses the marker, and needs its sweep most.
            Err(_) => return self.round(pass).await,
        };
        let result = self.round(pass).await;
        let leaves_pass_unfinished = match &result {
            Ok(position) => position.is_some() && self.engine.ending.is_cancelled(),
            Err(_) => true,
        };
        if leaves_pass_unfinished {
            // If the marker stays, the next client only continues later.
            drop(self.request(self.ledger.unmark(marker.kind, &marker.name, &marker.key)).await);
        }
        result
    }

    /// Continues a pass for a while. Returns its position, unless it has ended.
    async fn round(&self, pass: Pass) -> Result<Option<String>> {
        let clock = &self.engine.clock;
        let ending = &self.engine.ending;
        let name = match pass {
            Pass::Expired => LockName::parse("lh:sweep")?,
            Pass::History => self.engine.shared.sweeps.retention.name("lh:prune")?,
        };
        let stored = self.request(self.ledger.markers(MarkerKind::Job, &name)).await?;
        let started = clock.now();
        let mut seen = BTreeSet::new();
        let mut position = Some(stored.first().map(|marker| marker.text.clone()).unwrap_or_default());
        let mut failure = None;
        while let Some(from) = &position {
            let sent = clock.now();
            match self.step(pass, from, &mut seen, false).await {
                Ok(swept) => {
                    ending.run_until_cancelled(clock.sleep_until(self.pause_end(sent, &swept))).await;
                    position = swept.next;
                }
                Err(error) => failure = Some(error),
            }
            let limit = if ending.is_cancelled() { LAST_ROUND } else { ROUND };
            if failure.is_some() || clock.now().since(started) >= limit {
                break;
            }
        }
        self.store_position(name, position.as_deref(), &stored).await?;
        failure.map_or(Ok(position), Err)
    }

    pub(crate) async fn step(
        &self,
        pass: Pass,
        from: &str,
        seen: &mut BTreeSet<LockName>,
        dry_run: bool,
    ) -> Result<Swept> {
        match pass {
            Pass::Expired => self.request(self.sweeper.sweep(from, dry_run)).await,
            Pass::History => {
                let retention = &self.engine.shared.sweeps.retention;
                self.request(retention.step((self.ledger, self.sweeper), from, seen, dry_run)).await
            }
        }
    }

    /// The less a step finds, the longer the pause. A sweep then keeps up with a busy store, and spares a tidy one.
    fn pause_end(&self, sent: BootTime, swept: &Swept) -> BootTime {
        let factor = u32::try_from(swept.examined / swept.removed.max(1)).unwrap_or(u32::MAX);
        let now = self.engine.clock.now();
        now.after(now.since(sent).saturating_mul(factor.clamp(1, MAX_PAUSE_FACTOR)))
    }

    async fn store_position(&self, name: LockName, position: Option<&str>, stored: &[Marker]) -> Result<()> {
        if let Some(text) = position.filter(|text| !text.is_empty()) {
            let marker = Marker {
                kind: MarkerKind::Job,
                name,
                key: format!("{:016x}", fastrand::u64(..)),
                by: self.engine.shared.owner.id(),
                text: text.to_owned(),
                lasting: POSITION_LIFETIME,
                age: Duration::ZERO,
            };
            self.request(self.ledger.mark(&marker)).await?;
        }
        for old in stored {
            self.request(self.ledger.unmark(old.kind, &old.name, &old.key)).await?;
        }
        Ok(())
    }

    async fn request<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        // A step makes many requests.
        self.engine.timed(Op::Ledger, None, self.engine.shared.timeout.saturating_mul(12), request).await
    }
}
