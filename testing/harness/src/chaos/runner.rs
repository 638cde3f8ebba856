//! Chaos tests: injects one fault repeatedly while clients contend for a few locks, then checks their
//! history.
//!
//! Each [`Fault`] states whether mutual exclusion is guaranteed under it. Under every fault, tokens must
//! increase in grant order, a fenced resource must lose no write, a lost lease must be reported in time, and
//! every client must acquire a lock again afterwards. The seed fixes the clients' choices and the fault
//! schedule but not thread scheduling, so a rerun is not an exact replay.

mod sql;
mod consensus;
mod catalog;
mod redlock;
mod cluster;
mod partition;
mod environment;
mod verdict;
mod sentinel;

use std::sync::Arc;
use std::time::Duration;

use leasehold::Leasehold;
use leasehold_conformance::{Check, Failure};
use leasehold_core::Clock;
use leasehold_witness::{Fighter, Ground, Pen};

use sql::Vault;
use consensus::Assembly;
use catalog::Blow;
pub use catalog::{CLUSTER, ETCD, FAULTS, Fault, MARIADB, MYSQL, POSTGRES, QUORUM, SENTINEL, SPLIT, ZOOKEEPER};
use redlock::Field;
use cluster::Ring;
use partition::Split;
use environment::{Stage, Staged, Struck};
pub use verdict::{Fought, Tally};
use sentinel::Ward;

use crate::servers::NoServer;
use crate::servers::net::Host;
use crate::starvation::Starvation;

/// The TTL of every lease in Redis.
pub const TTL: Duration = Duration::from_secs(1);
/// The default number of clients.
pub const FIGHTERS: usize = 8;
/// The number of clients for multi-node Redis and SQL stores.
pub const OF_MANY: usize = 16;
/// The lock names.
const NAMES: [&str; 4] = ["orders", "stock", "ledger:{7}", "report"];
/// The number of clients that each hold one lock for a long time.
const KEEPERS: usize = 2;
/// The recovery deadline in TTLs after the last fault: one for dead holders' leases to expire, two for
/// abandoned queue entries, two for leases granted to those entries, and the rest for detection and other
/// clients' turns.
pub const RECOVERY: u32 = 8;
/// The maximum number of rounds per chaos test.
const MAX_ROUNDS: u64 = 5;
/// A thread that wakes this late shows that the machine was too busy for deadlines to be judged.
const STARVED: Duration = TTL.checked_div(8).unwrap();

/// The reason a chaos test did not pass.
#[derive(Debug, thiserror::Error)]
pub enum Unfought {
    /// The server is not installed.
    #[error("missing {0}")]
    Missing(&'static str),
    /// The test ran and failed.
    #[error("{0}")]
    Broken(Failure),
}

impl From<NoServer> for Unfought {
    fn from(error: NoServer) -> Self {
        match error {
            NoServer::Missing(tool) => Self::Missing(tool),
            error => Self::Broken(error.into()),
        }
    }
}

/// Runs rounds of this length under one fault until their summed counts are conclusive, and checks each
/// round. A round is repeated only if it missed a deadline while the machine was measurably starved, and
/// never after a violation.
///
/// # Errors
///
/// Fails if a guarantee is violated, the rounds are inconclusive, or the server is missing.
pub fn campaign(fault: &'static Fault, lasting: Duration, seed: u64) -> Result<Vec<Fought>, Unfought> {
    match fault.blow {
        Blow::Nodes => fight_under(fault, lasting, seed, OF_MANY, || Field::open(OF_MANY, seed)),
        Blow::Split(kind) => {
            fight_under(fault, lasting, seed, OF_MANY, || Split::open(kind, fault.ttl, seed))
        }
        Blow::Ring(turn) => fight_under(fault, lasting, seed, OF_MANY, || Ring::open(turn, seed)),
        Blow::FailOver { behind } => fight_under(fault, lasting, seed, OF_MANY, || Ward::open(behind, seed)),
        Blow::Elected(maker, harm) => {
            fight_under(fault, lasting, seed, FIGHTERS, || Assembly::open(fault, maker, harm, seed))
        }
        Blow::Database(database, plight) => {
            fight_under(fault, lasting, seed, OF_MANY, || Vault::open(fault, database, plight, seed))
        }
        _ => fight_under(fault, lasting, seed, FIGHTERS, || Stage::open(fault, seed)),
    }
}

fn fight_under<S: Staged>(
    fault: &'static Fault,
    lasting: Duration,
    seed: u64,
    clients: usize,
    open: impl Fn() -> Result<S, NoServer>,
) -> Result<Vec<Fought>, Unfought> {
    let mut rounds = Vec::new();
    let mut failure = Failure::new("no round was run");
    for round in 0..MAX_ROUNDS {
        let (seed, stage) = (seed.wrapping_add(round), open());
        let starvation = Starvation::watch();
        let (fought, injected) = once(fault, lasting, seed, clients, stage)?;
        let starved = starvation.worst().max(fought.starved);
        let from = format!("{} from seed {seed}", fault.name);
        // A violation is reported before a fault that could not be injected.
        let verdict = if fought.is_safe() { injected.and_then(|()| fought.judge()) } else { fought.judge() };
        match verdict {
            Ok(()) => rounds.push(fought),
            Err(late) if starved > STARVED && fought.is_safe() => {
                println!("{from}: repeating, the machine was starved for {starved:?} ({late})");
                failure = late.during(from);
                continue;
            }
            Err(broken) => return Err(Unfought::Broken(broken.during(from))),
        }
        match Fought::conclusive(&rounds) {
            Ok(()) => return Ok(rounds),
            Err(little) => failure = little.during(from),
        }
    }
    Err(Unfought::Broken(failure))
}

/// Runs one round. Also returns whether the fault could be injected: the history is worth checking either way.
fn once(
    fault: &'static Fault,
    lasting: Duration,
    seed: u64,
    clients: usize,
    stage: Result<impl Staged, NoServer>,
) -> Result<(Fought, Check), Unfought> {
    let broken = |failure: Failure| Unfought::Broken(failure);
    let mut stage = stage?;
    let clock = Clock::system();
    let ground = Ground::new(&NAMES, KEEPERS, fault.ttl);
    let fighters: Vec<Arc<Fighter>> = (0..clients)
        .map(|number| {
            let dice = seed.wrapping_mul(0x9E37_79B9).wrapping_add(number as u64);
            let pen = Pen::new(u32::try_from(number).unwrap_or(u32::MAX) + 1);
            Fighter::new(number, ground.clone(), dice, pen)
        })
        .collect();
    let running: Vec<_> = fighters
        .iter()
        .enumerate()
        .map(|(number, fighter)| start(fighter.clone(), stage.url(number), fault.ttl, stage.home(number)))
        .collect();
    let struck = stage.strike(&clock, lasting, &fighters);
    // The fault is over, so every client must acquire a lock again.
    let healed = clock.now();
    fighters.iter().for_each(|fighter| fighter.hold_briefly());
    let most = healed.after(fault.ttl * fault.recovery());
    let recovered = loop {
        let waits: Vec<Option<_>> =
            fighters.iter().map(|fighter| fighter.pen.granted_after(healed)).collect();
        if waits.iter().all(Option::is_some) || clock.now() >= most {
            break waits;
        }
        std::thread::sleep(Duration::from_millis(5));
    };
    ground.stop.send_replace(true);
    for thread in running {
        // Hold and wait times are bounded, so each thread ends.
        thread.join().unwrap_or_else(|_| Err(Failure::new("a client panicked"))).map_err(broken)?;
    }
    let (struck, injected) = match struck {
        Ok(struck) => (struck, Ok(())),
        Err(failure) => (Struck::default(), Err(failure)),
    };
    let left = if injected.is_ok() { stage.left().map_err(broken)? } else { Vec::new() };
    let history = fighters.iter().flat_map(|fighter| fighter.pen.take()).collect();
    Ok((Fought::new(fault, seed, struck, history, ground.fence.books(), recovered, left), injected))
}

/// Runs a client on its own thread and runtime, so that a stalled client does not delay the others.
fn start(
    fighter: Arc<Fighter>,
    url: String,
    ttl: Duration,
    home: Option<Host>,
) -> std::thread::JoinHandle<Check> {
    std::thread::spawn(move || {
        home.map_or(Ok(()), |home| home.enter())?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let builder = Leasehold::builder().observer(fighter.pen.clone()).timeout(ttl);
            let client = builder.connect(&url).await?;
            let fought = fighter.fight(&client).await;
            // Ignore errors on close: the server may be down.
            drop(client.close().await);
            fought
        })
    })
}
