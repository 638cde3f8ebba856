//! Many processes fight for one lock while their holders and waiters are killed and frozen; then the history of all
//! of them is checked.

use std::collections::HashMap;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use leasehold::{BootTime, Clock, Leasehold, Snapshot};
use leasehold_conformance::{FaultKind, Happened, HistoryWriter, Least, Record, Report, read_history};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

use crate::Trouble;
use crate::contender::Part;
use crate::handover::after_deaths;

/// A store that answers at all has answered by then.
const PATIENCE: Duration = Duration::from_secs(10);
/// So often a holder is stopped to see whether it is one still.
const TRIES: u32 = 50;
/// What a place in line whose owner is dead may cost the others besides, whatever the ttl.
const LAPSED: Duration = Duration::from_secs(2);

/// How a fight goes.
#[derive(Debug, Clone)]
pub struct Fight {
    /// What is fought for.
    pub name: String,
    /// How many fight at once.
    pub processes: u32,
    /// For how long.
    pub lasting: Duration,
    /// The ttl of each lease.
    pub ttl: Duration,
    /// How long a lease is held at the most.
    pub hold: Duration,
    /// How long each rests between two at the most: where all stand in line for ever, nobody comes while somebody is inside.
    pub rest: Duration,
    /// Whether they keep strict order.
    pub fair: bool,
    /// Whether holders and waiters are killed and frozen meanwhile.
    pub disturbed: bool,
    /// Whether they go on when the store fails.
    pub patient: bool,
    /// The longest pause between two of them: whoever dies holds up the others for a ttl.
    pub calm: Duration,
    /// From what the choices are made.
    pub seed: u64,
}

/// What came of a fight.
#[derive(Debug)]
pub struct Fought {
    /// All records, of all processes.
    pub history: Vec<Record>,
    /// How many holders and waiters were killed.
    pub kills: u32,
    /// How many were frozen beyond their ttl.
    pub freezes: u32,
    /// The longest time for which who watches did not run.
    pub starved: Duration,
    /// Holders and waiters that are left in the store, long after everybody has ended.
    pub orphans: usize,
}

impl Fought {
    /// Whether it went as promised, and enough happened in its time to say so.
    ///
    /// # Errors
    ///
    /// Overlaps, falling tokens, orphans; and a fight in which too little happened: what was not contended could
    /// not overlap.
    pub fn judge(&self, report: &Report, fight: &Fight) -> Result<(), Trouble> {
        if self.orphans > 0 {
            return Err(format!("{} holders or waiters were left behind", self.orphans).into());
        }
        let late = after_deaths(&self.history).pop().unwrap_or_default();
        if late > fight.most_after_death() {
            return Err(format!("nobody followed a holder who was killed for {late:.2?}").into());
        }
        // Half as often as on the average.
        let seconds = fight.lasting.as_secs();
        let faults = (fight.lasting.as_millis() / (2 * fight.calm).as_millis().max(1)) as u64;
        let least = Least { grants: 5 * seconds, contended: seconds, faults };
        report.judge(&least).map_err(|failure| failure.to_string().into())
    }
}

impl Fight {
    /// So long after the death of a holder somebody else has the lease at the latest, where nobody else dies: some stores
    /// notice it only after twice the ttl.
    #[must_use]
    pub fn most_after_death(&self) -> Duration {
        self.ttl * 2 + LAPSED
    }
}

/// A contender that runs.
#[derive(Debug)]
struct Contender {
    child: Child,
    pid: Pid,
    number: u32,
}

/// A fight under way.
struct Ring<'a> {
    fight: &'a Fight,
    folder: &'a Path,
    command: &'a dyn Fn(&Part) -> Command,
    until: BootTime,
    clock: Clock,
    contenders: HashMap<u32, Contender>,
    next: u32,
    pen: HistoryWriter,
    random: fastrand::Rng,
    frozen: Option<(u32, BootTime)>,
    /// Whether somebody has followed a killed holder while nobody else was disturbed.
    followed: bool,
    kills: u32,
    freezes: u32,
    starved: Duration,
}

/// Fights, and gathers what happened. `client` looks at the same store meanwhile; the histories are left in `folder`;
/// `command` starts a process that plays its [part](Part::fight).
///
/// # Cancel safety
///
/// All processes are killed. What they held ends by itself.
///
/// # Errors
///
/// When a process cannot be started, or ends otherwise than it should.
pub async fn fight(
    fight: &Fight,
    client: &Leasehold,
    folder: &Path,
    command: &dyn Fn(&Part) -> Command,
) -> Result<Fought, Trouble> {
    let clock = Clock::system();
    let mut ring = Ring {
        fight,
        folder,
        command,
        until: clock.now().after(fight.lasting),
        clock: clock.clone(),
        contenders: HashMap::new(),
        next: 1,
        pen: HistoryWriter::open(folder.join("0.history"))?,
        random: fastrand::Rng::with_seed(fight.seed),
        frozen: None,
        followed: false,
        kills: 0,
        freezes: 0,
        starved: Duration::ZERO,
    };
    for _ in 0..fight.processes {
        ring.start()?;
    }
    while clock.now() < ring.until {
        if fight.disturbed {
            ring.disturb(client).await?;
        } else {
            clock.sleep_until(ring.until).await;
        }
    }
    ring.thaw(true)?;
    ring.wait().await?;
    let orphans = orphans(client, fight).await?;
    let Ring { kills, freezes, starved, .. } = ring;
    Ok(Fought { history: histories(folder)?, kills, freezes, starved, orphans })
}

/// What all have written down so far.
fn histories(folder: &Path) -> Result<Vec<Record>, Trouble> {
    let mut history = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "history") {
            history.extend(read_history(&path)?);
        }
    }
    Ok(history)
}

impl Ring<'_> {
    fn start(&mut self) -> Result<(), Trouble> {
        let number = self.next;
        self.next += 1;
        let fight = self.fight;
        let part = Part {
            name: fight.name.clone(),
            history: self.folder.join(format!("{number}.history")),
            process: number,
            ttl_ms: in_u64(fight.ttl.as_millis()),
            until_ns: self.until.as_nanos(),
            hold_us: in_u64(fight.hold.as_micros()),
            rest_us: in_u64(fight.rest.as_micros()),
            fair: fight.fair,
            patient: fight.patient,
            seed: self.random.u64(..),
        };
        let mut command = (self.command)(&part);
        command.stdin(Stdio::null()).kill_on_drop(true);
        let child = command.spawn()?;
        let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed())).ok_or("no process id")?;
        self.contenders.insert(child.id().unwrap_or_default(), Contender { child, pid, number });
        Ok(())
    }

    fn note(&mut self, at: BootTime, process: u32, kind: FaultKind) -> Result<(), Trouble> {
        Ok(self.pen.write(&Record { at, process, claim: 0, what: Happened::Fault(kind) })?)
    }

    /// Waits a little, then kills or freezes somebody.
    async fn disturb(&mut self, client: &Leasehold) -> Result<(), Trouble> {
        let pause = self.fight.calm.mul_f64(0.04 + 0.96 * self.random.f64());
        let wanted = self.clock.now().after(pause);
        self.clock.sleep_until(wanted).await;
        self.starved = self.starved.max(self.clock.now().since(wanted));
        self.thaw(false)?;
        // Not always holders, although it is their end that must be noticed: the lease of each is nobody's for a ttl.
        let holder =
            if !self.followed || self.random.u8(..) < 80 { self.holder(client).await? } else { None };
        let others: Vec<u32> = self.contenders.keys().copied().filter(|pid| !self.is_frozen(*pid)).collect();
        let Some(pid) = holder.or_else(|| self.random.choice(others)) else { return Ok(()) };
        let left = self.until.since(self.clock.now());
        if self.frozen.is_none() && self.random.u8(..) < 40 && left > self.fight.ttl * 2 {
            return self.freeze(pid);
        }
        self.kill(pid).await?;
        if holder.is_some() && !self.followed {
            self.follow(client).await?;
        }
        Ok(())
    }

    fn is_frozen(&self, pid: u32) -> bool {
        self.frozen.is_some_and(|(frozen, _)| frozen == pid)
    }

    /// The process id of who holds it, if it is one of ours that runs.
    async fn running_holder(&self, client: &Leasehold) -> Result<Option<u32>, Trouble> {
        let snapshot = match look(client, &self.fight.name).await {
            Ok(snapshot) => snapshot,
            // Somebody has stopped the store, and everybody else goes on.
            Err(_) if self.fight.patient => return Ok(None),
            Err(error) => return Err(error),
        };
        let pid = snapshot.holders.first().map(|holder| holder.owner.pid);
        Ok(pid.filter(|pid| self.contenders.contains_key(pid) && !self.is_frozen(*pid)))
    }

    /// A holder, stopped: it would have given the lease back before it could be killed, as leases are held for moments.
    async fn holder(&self, client: &Leasehold) -> Result<Option<u32>, Trouble> {
        for _ in 0..TRIES {
            let Some(pid) = self.running_holder(client).await? else { return Ok(None) };
            let process = self.contenders[&pid].pid;
            kill_process(process, Signal::STOP)?;
            let still = self.running_holder(client).await;
            if matches!(still, Ok(Some(holder)) if holder == pid) {
                return Ok(Some(pid));
            }
            kill_process(process, Signal::CONT)?;
            still?;
        }
        Ok(None)
    }

    /// Disturbs nobody until somebody else has it: how long that takes would not be known if others died as well.
    async fn follow(&mut self, client: &Leasehold) -> Result<(), Trouble> {
        let end = self.clock.now().after(self.fight.most_after_death()).min(self.until);
        while !self.followed && self.clock.now() < end {
            // Whoever was killed is none of ours any more.
            self.followed = self.running_holder(client).await?.is_some();
            self.clock.sleep_until(self.clock.now().after(Duration::from_millis(20))).await;
        }
        // Whom the store showed as the holder may not have heard of it yet, or was giving it back: then no death was seen, and
        // another one is needed. The file of who is just starting may not be readable.
        self.followed &= histories(self.folder).is_ok_and(|history| !after_deaths(&history).is_empty());
        Ok(())
    }

    async fn kill(&mut self, pid: u32) -> Result<(), Trouble> {
        let Some(mut contender) = self.contenders.remove(&pid) else { return Ok(()) };
        let before = self.clock.now();
        kill_process(contender.pid, Signal::KILL)?;
        self.note(before, contender.number, FaultKind::Killed)?;
        contender.child.wait().await?;
        self.kills += 1;
        self.start()
    }

    fn freeze(&mut self, pid: u32) -> Result<(), Trouble> {
        let Some(contender) = self.contenders.get(&pid) else { return Ok(()) };
        let (process, number) = (contender.pid, contender.number);
        let before = self.clock.now();
        kill_process(process, Signal::STOP)?;
        self.freezes += 1;
        self.frozen = Some((pid, before.after(self.fight.ttl.mul_f64(1.3))));
        self.note(before, number, FaultKind::Stopped)
    }

    fn thaw(&mut self, now: bool) -> Result<(), Trouble> {
        let Some((pid, until)) = self.frozen else { return Ok(()) };
        if !now && self.clock.now() < until {
            return Ok(());
        }
        self.frozen = None;
        let Some(contender) = self.contenders.get(&pid) else { return Ok(()) };
        let (process, number) = (contender.pid, contender.number);
        let before = self.clock.now();
        kill_process(process, Signal::CONT)?;
        self.note(before, number, FaultKind::Continued)
    }

    /// Waits until all have ended by themselves.
    async fn wait(&mut self) -> Result<(), Trouble> {
        let most = self.fight.ttl * 20 + Duration::from_secs(30);
        for (pid, mut contender) in self.contenders.drain() {
            let ended = tokio::time::timeout(most, contender.child.wait()).await;
            let status = ended.map_err(|_| format!("process {pid} never ended"))??;
            if !status.success() {
                return Err(format!("process {pid} ended with {status}").into());
            }
        }
        Ok(())
    }
}

fn in_u64(number: u128) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}

/// Who holds it and who waits. A machine with much else to do may leave a question or two without an answer in time.
async fn look(client: &Leasehold, name: &str) -> Result<Snapshot, Trouble> {
    let clock = client.clock();
    let end = clock.now().after(PATIENCE);
    loop {
        match client.inspect(name).await {
            Ok(snapshot) => return Ok(snapshot),
            Err(error) if !error.is_retryable() || clock.now() >= end => return Err(error.into()),
            Err(_) => {}
        }
    }
}

/// How many holders and waiters are left once the leases of the dead have run out.
async fn orphans(client: &Leasehold, fight: &Fight) -> Result<usize, Trouble> {
    let clock = client.clock();
    let end = clock.now().after(fight.ttl * 2 + LAPSED);
    loop {
        let snapshot = look(client, &fight.name).await?;
        let left = snapshot.holders.len() + snapshot.waiters.len();
        if left == 0 || clock.now() >= end {
            return Ok(left);
        }
        clock.sleep_until(clock.now().after(Duration::from_millis(20))).await;
    }
}
