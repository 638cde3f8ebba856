//! Measures how soon a waiter has a lock whose holder has ended without releasing it.

use std::thread;
use std::time::Duration;

use leasehold::Clock;
use leasehold_harness::BoxError;
use leasehold_harness::servers::redis::url;

use super::{Rows, redis};
use crate::metrics::{Measured, Metrics};
use crate::process::SubjectProcess;
use crate::protocol::RoundRequest;
use crate::report::Row;
use crate::runner::Budget;
use crate::subjects::Subject;
use crate::subjects::contenders::{self, Language};

/// How long the holder keeps the lock. The waiter begins to wait meanwhile.
const HOLD: Duration = Duration::from_secs(1);

/// Ends a holder's process.
type End = fn(&mut SubjectProcess) -> Result<(), BoxError>;

const ENDINGS: [(&str, End); 2] =
    [("exit", SubjectProcess::ask_to_exit), ("`kill -9`", SubjectProcess::kill)];

pub(super) fn rust(budget: Budget) -> Rows {
    measure(&contenders::RUST, budget)
}

pub(super) fn python(budget: Budget) -> Rows {
    measure(&contenders::PYTHON, budget)
}

pub(super) fn java(budget: Budget) -> Rows {
    measure(&contenders::JAVA, budget)
}

pub(super) fn node(budget: Budget) -> Rows {
    measure(&contenders::NODE, budget)
}

/// Timers decide these times, so one takeover of each kind is enough, and all can run at once on different locks.
fn measure(language: &Language, budget: Budget) -> Rows {
    let server = redis::open().start()?;
    let mut takeovers = Vec::new();
    for (_, end) in ENDINGS {
        for subject in language.subjects {
            let lock = format!("leader:{}", takeovers.len());
            takeovers.push(Takeover::prepare(*subject, &url(&server), lock, end, budget)?);
        }
    }
    let running: Vec<_> = takeovers.into_iter().map(|takeover| thread::spawn(|| takeover.run())).collect();
    let mut results = Vec::new();
    for thread in running {
        results.push(thread.join().map_err(|_| "a takeover panicked")??);
    }
    let mut rows = Vec::new();
    for ((ending, _), sides) in ENDINGS.iter().zip(results.chunks(language.subjects.len())) {
        let workload = format!("{}, {ending}", language.name);
        rows.extend(Row::against(Row::takeover, &workload, &sides[0], &sides[1..]));
    }
    Ok(rows)
}

/// Two processes of one subject.
struct Takeover {
    subject: Subject,
    lock: String,
    end: End,
    holder: SubjectProcess,
    waiter: SubjectProcess,
}

impl Takeover {
    fn prepare(
        subject: Subject,
        url: &str,
        lock: String,
        end: End,
        budget: Budget,
    ) -> Result<Self, BoxError> {
        let mut command = subject.command(url, budget.jvm_warm_up)?;
        let holder = SubjectProcess::start(subject.name, &mut command)?;
        let waiter = SubjectProcess::start(subject.name, &mut command)?;
        Ok(Self { subject, lock, end, holder, waiter })
    }

    fn run(mut self) -> Result<Measured, BoxError> {
        let clock = Clock::system();
        // Each process first takes a lock of its own, which connects it.
        for process in [&mut self.holder, &mut self.waiter] {
            process.start_round(&RoundRequest::keep(format!("own:{}", process.pid())))?;
            process.read_result()?;
        }
        let request = RoundRequest::keep(self.lock);
        self.holder.start_round(&request)?;
        self.holder.read_result()?;
        self.waiter.start_round(&request)?;
        thread::sleep(HOLD);
        let ended = clock.now();
        (self.end)(&mut self.holder)?;
        self.waiter.read_result()?;
        let wait_p50 = clock.now().since(ended).as_micros() as f64;
        Ok(Measured::new(self.subject.name, vec![Metrics { wait_p50, ..Metrics::default() }]))
    }
}
