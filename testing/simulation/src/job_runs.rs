//! Runs and reports the scenarios of `--jobs`.

use std::error::Error;
use std::hash::{DefaultHasher, Hasher as _};
use std::process::ExitCode;
use std::rc::Rc;

use leasehold_simulation::jobs::check::{self, Event, Tally, Verdict};
use leasehold_simulation::jobs::fleet;
use leasehold_simulation::jobs::plan::Plan;
use serde::{Deserialize, Serialize};

/// Every event must occur within this many scenarios, which is one of each category.
const ALL_EVENTS_IN: usize = 7;
/// The most violations that are shown for one scenario.
const MAX_SHOWN: usize = 5;

/// The default length of a scenario of schedulers.
const SCHEDULER_PERIODS: u32 = 100;
const ONLY_WITH_SCHEDULERS: [Event; 2] = [Event::FiringCaughtUp, Event::FiringNotCaughtUp];
const ALSO_WITH_SCHEDULERS: [Event; 5] = [
    Event::Retry,
    Event::TakeoverAfterKill,
    Event::TakeoverAfterStop,
    Event::TakeoverAfterLoss,
    Event::Outage,
];

/// What starts the jobs.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Starter {
    /// Each firing has a process on each host.
    Cron,
    /// The library's scheduling loop.
    Schedulers,
}

impl Starter {
    fn expects(self, event: Event) -> bool {
        match self {
            Self::Cron => !ONLY_WITH_SCHEDULERS.contains(&event),
            Self::Schedulers => {
                ONLY_WITH_SCHEDULERS.contains(&event) || ALSO_WITH_SCHEDULERS.contains(&event)
            }
        }
    }
}

/// The result of one scenario.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Summary {
    seed: u64,
    violations: Vec<String>,
    tally: Tally,
    /// A hash of all events.
    digest: String,
}

/// Runs one scenario, and prints its events or its summary as JSON.
pub(crate) fn run(
    seed: u64,
    periods: Option<u32>,
    starter: Starter,
    json: bool,
) -> Result<ExitCode, Box<dyn Error>> {
    let plan = Rc::new(match starter {
        Starter::Cron => Plan::of(seed, periods)?,
        Starter::Schedulers => Plan::of_schedulers(seed, periods.unwrap_or(SCHEDULER_PERIODS))?,
    });
    let log = fleet::run(&plan)?;
    let Verdict { violations, tally } = match starter {
        Starter::Cron => check::verify(&plan, &log),
        Starter::Schedulers => check::schedulers::verify(&plan, &log),
    };
    let events = log.to_string();
    let mut hasher = DefaultHasher::new();
    hasher.write(events.as_bytes());
    let summary = Summary { seed, violations, tally, digest: format!("{:016x}", hasher.finish()) };
    if json {
        println!("{}", serde_json::to_string(&summary)?);
    } else {
        println!("{plan}{events}{summary:#?}");
    }
    Ok(if summary.violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Prints the failures and the totals. `flags` repeat a scenario, together with its seed.
pub(crate) fn report(
    summaries: Vec<Result<Summary, (u64, String)>>,
    starter: Starter,
    flags: &[String],
) -> ExitCode {
    let scenarios = summaries.len();
    let mut total = Tally::default();
    let mut failed = 0;
    for scenario in summaries {
        let (seed, mut violations) = match scenario {
            Ok(summary) => {
                total.merge(summary.tally);
                (summary.seed, summary.violations)
            }
            Err((seed, error)) => (seed, vec![format!("the scenario did not finish: {error}")]),
        };
        if !violations.is_empty() {
            failed += 1;
            violations.truncate(MAX_SHOWN);
            println!("seed {seed}:\n  {}", violations.join("\n  "));
            let flags = flags.join(" ");
            println!(
                "  replay: cargo run --profile quick -p leasehold-simulation -- {flags} --replay {seed}"
            );
        }
    }
    let expected = || Event::ALL.iter().filter(|event| starter.expects(**event));
    let counts: Vec<_> = expected().map(|event| format!("{event:?} {}", total.of(*event))).collect();
    println!("events: {}", counts.join(", "));
    let missing: Vec<_> = expected().filter(|event| total.of(**event) == 0).collect();
    let is_vacuous = scenarios >= ALL_EVENTS_IN && !missing.is_empty();
    if is_vacuous {
        println!("these events never occurred: {missing:?}");
    }
    let sum = |events: &[Event]| events.iter().map(|event| total.of(*event)).sum::<u64>();
    println!(
        "in all: {scenarios} scenarios, {} simulated days, {} periods: {} starts, {} retries, {} takeovers, {} outages, \
         {} kills at {} different steps; {failed} failed",
        total.hours / 24,
        total.of(Event::Period),
        total.of(Event::Start),
        total.of(Event::Retry),
        sum(&[Event::TakeoverAfterKill, Event::TakeoverAfterStop, Event::TakeoverAfterLoss]),
        total.of(Event::Outage),
        sum(&[Event::KillBeforeWork, Event::KillInWork, Event::KillAfterWork]),
        total.kill_steps.len(),
    );
    if failed == 0 && !is_vacuous { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
