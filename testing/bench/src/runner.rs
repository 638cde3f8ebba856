//! Runs benchmark subjects in turn against one server, each in its own processes.

use std::process::Command;

use leasehold_harness::Trouble;
use leasehold_harness::servers::Server;
use leasehold_harness::servers::redis::{ask, url};

use crate::metrics::Figures;
use crate::usage::Used;
use crate::protocol::{Order, Told};
use crate::process::Player;
use crate::subjects::Subject;

/// The subjects of a benchmark, and their processes.
#[derive(Debug)]
pub struct Field<'a> {
    subjects: Vec<(Subject, Vec<Player>)>,
    /// The server, if it is Redis. No statistics are read from other servers.
    redis: Option<&'a Server>,
}

/// The measurement budget.
#[derive(Debug, Clone, Copy)]
pub struct Effort {
    /// Rounds per subject, interleaved with the other subjects.
    pub rounds: usize,
    /// Length of a round, in milliseconds.
    pub millis: u64,
    /// Number of interleaved slices per round. A shared machine's speed changes from second to second.
    pub parts: usize,
}

impl<'a> Field<'a> {
    /// Starts `processes` processes for each subject. Third-party clients that are not installed are reported
    /// and skipped.
    ///
    /// # Errors
    ///
    /// Returns an error if a process fails to start.
    pub fn open(subjects: &[Subject], processes: usize, url: &str) -> Result<Self, Trouble> {
        let mut all = Vec::new();
        for subject in subjects {
            let Some(mut command) = subject.command(url)? else {
                println!("{}: not installed", subject.name);
                continue;
            };
            let start = |_| Player::start(subject.name, &mut command);
            all.push((*subject, (0..processes).map(start).collect::<Result<_, _>>()?));
        }
        Ok(Self { subjects: all, redis: None })
    }

    /// Like `open`, for a Redis server whose statistics are also read.
    ///
    /// # Errors
    ///
    /// See [`open`](Self::open).
    pub fn at(redis: &'a Server, subjects: &[Subject], processes: usize) -> Result<Self, Trouble> {
        Ok(Self { redis: Some(redis), ..Self::open(subjects, processes, &url(redis))? })
    }

    /// Returns the process ids of all subjects.
    #[must_use]
    pub fn pids(&self) -> Vec<u32> {
        self.subjects.iter().flat_map(|(_, players)| players).map(Player::pid).collect()
    }

    /// Runs one round of one subject. Returns its results and its memory use afterwards.
    ///
    /// # Errors
    ///
    /// Returns an error if the subject fails.
    pub fn once(&mut self, subject: Subject, order: &Order) -> Result<(Figures, u64), Trouble> {
        let players = self.subjects.iter_mut().find(|(other, _)| *other == subject);
        let (_, players) = players.ok_or("the subject is not part of this benchmark")?;
        let figures = lap(players, self.redis, order)?;
        Ok((figures, players.iter().map(Player::memory).sum::<std::io::Result<u64>>()?))
    }

    /// Runs interleaved rounds and returns each subject's median results.
    ///
    /// # Errors
    ///
    /// Returns an error if a subject fails.
    pub fn measure(&mut self, order: &Order, effort: Effort) -> Result<Vec<(Subject, Figures)>, Trouble> {
        Self::measure_all([self], order, effort).map(|[figures]| figures)
    }

    /// Like `measure`, interleaving several fields. A subject in more than one field runs those rounds back
    /// to back.
    ///
    /// # Errors
    ///
    /// Returns an error if a subject fails.
    pub fn measure_all<const N: usize>(
        mut fields: [&mut Self; N],
        order: &Order,
        effort: Effort,
    ) -> Result<[Vec<(Subject, Figures)>; N], Trouble> {
        let mut turns = Vec::new();
        for (number, field) in fields.iter().enumerate() {
            for (subject, _) in &field.subjects {
                let after = turns.iter().rposition(|(_, other, _)| other == subject);
                turns.insert(after.map_or(turns.len(), |after| after + 1), (number, *subject, Vec::new()));
            }
        }
        // The first round is a warm-up.
        for round in 0..=effort.rounds * effort.parts {
            let order = Order {
                millis: if round == 0 { effort.millis / 4 } else { effort.millis / effort.parts as u64 },
                ..order.clone()
            };
            for (number, subject, laps) in &mut turns {
                let field = &mut fields[*number];
                let (lap, _) = field.once(*subject, &order)?;
                // Otherwise leftover keys would expire during the next subject's round.
                field.redis.map(|redis| ask(redis, &["FLUSHALL"])).transpose()?;
                laps.extend((round > 0).then_some(lap));
            }
        }
        Ok(std::array::from_fn(|field| {
            let its = turns.iter().filter(|(number, ..)| *number == field);
            its.map(|(_, subject, laps)| {
                (*subject, Figures::median(&laps.chunks(effort.parts).map(Figures::mean).collect::<Vec<_>>()))
            })
            .collect()
        }))
    }
}

/// Runs one round in all of a subject's processes concurrently.
fn lap(players: &mut [Player], redis: Option<&Server>, order: &Order) -> Result<Figures, Trouble> {
    let before = Used::by(players, redis)?;
    players.iter_mut().try_for_each(|player| player.go(order))?;
    let told = players.iter_mut().map(Player::told).collect::<Result<Vec<Told>, _>>()?;
    let after = Used::by(players, redis)?;
    let sum = |figure: fn(&Told) -> u64| told.iter().map(figure).sum::<u64>() as f64;
    let pairs = sum(|told| told.pairs).max(1.0);
    let seconds = told.iter().map(|told| told.spent_us).max().unwrap_or_default().max(1) as f64 / 1e6;
    let middle = |figure: fn(&Told) -> f64| {
        let mut all: Vec<f64> = told.iter().map(figure).collect();
        all.sort_by(f64::total_cmp);
        all[all.len() / 2]
    };
    let most = told.iter().map(|told| told.most).max().unwrap_or_default() as f64;
    let least = told.iter().map(|told| told.least).min().unwrap_or_default() as f64;
    let each = |figure: fn(&Used) -> f64| (figure(&after) - figure(&before)) / pairs;
    Ok(Figures {
        rate: pairs / seconds,
        p50: middle(|told| told.p50_us),
        p99: middle(|told| told.p99_us),
        client: each(|used| used.client),
        server: each(|used| used.server),
        wake_ups: each(|used| used.wake_ups),
        scripts: each(|used| used.scripts),
        pushes: each(|used| used.pushes),
        bytes: each(|used| used.bytes),
        hand_off: middle(|told| told.hand_off_us),
        changes: sum(|told| told.changes) / seconds,
        spread: most / least.max(0.5),
        allocations: sum(|told| told.allocations) / pairs,
    })
}

/// Returns a command that runs this executable with these arguments.
pub(crate) fn myself(words: &[&str]) -> Result<Command, Trouble> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(words);
    Ok(command)
}
