//! Runs scenarios (`leasehold-simulation --stories 500`) or replays one by seed
//! (`leasehold-simulation --story 17`).
//!
//! Each runs in its own process, so that it depends only on its seed. Exits with 1 if any fails.

mod random;

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher as _};
use std::process::{Command, ExitCode};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use clap::Parser;
use leasehold_core::{BootTime, Clock};
use leasehold_simulation::buggify::Point;
use leasehold_simulation::scenario::Story;
use serde::{Deserialize, Serialize};

/// Every buggify point must fire within this many scenarios.
const ALL_POINTS_IN: usize = 500;

/// Simulates hosts that contend for locks in Redis under injected faults.
#[derive(Debug, Parser)]
struct Args {
    /// Number of scenarios to run.
    #[arg(long, default_value_t = 500)]
    stories: u64,
    /// Runs scenarios for this many seconds instead.
    #[arg(long, conflicts_with = "stories")]
    seconds: Option<u64>,
    /// The first scenario's seed. Later ones count up from it.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Runs only the scenario with this seed, and prints its events.
    #[arg(long)]
    story: Option<u64>,
    /// Prints the result as one line of JSON.
    #[arg(long, requires = "story")]
    json: bool,
}

/// The result of one scenario.
#[derive(Debug, Serialize, Deserialize)]
struct Summary {
    seed: u64,
    wrong: Vec<String>,
    seconds: f64,
    grants: u64,
    contended: u64,
    renewals: u64,
    refused: u64,
    misfortunes: Vec<String>,
    fired: BTreeMap<Point, u64>,
    /// A hash of all events, with nanosecond timestamps.
    digest: String,
}

fn main() -> ExitCode {
    let args = Args::parse();
    match args.story {
        Some(seed) => tell(seed, args.json),
        None => tell_all(args.seed, args.seconds.map_or(Until::Told(args.stories), Until::after)),
    }
}

fn tell(seed: u64, json: bool) -> ExitCode {
    random::seed(seed);
    // Otherwise a panic would end only its task, and the scenario would continue.
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{panic}\n{}", std::backtrace::Backtrace::capture());
        std::process::exit(101);
    }));
    let story = Story::of(seed);
    let plan = format!("{story:#?}");
    let Some(told) = story.tell() else {
        eprintln!("the scenario with seed {seed} did not finish");
        return ExitCode::FAILURE;
    };
    let (wrong, report) = told.judge();
    let mut hasher = DefaultHasher::new();
    told.history.iter().for_each(|record| hasher.write(format!("{record:?}").as_bytes()));
    let summary = Summary {
        seed,
        seconds: told.lasted.as_secs_f64(),
        grants: report.grants,
        contended: report.contended,
        renewals: report.renewals,
        refused: told.books.refused,
        misfortunes: told.strokes.iter().map(|stroke| format!("{:?}", stroke.what)).collect(),
        fired: told.fired.clone(),
        digest: format!("{:016x}", hasher.finish()),
        wrong,
    };
    if json {
        match serde_json::to_string(&summary) {
            Ok(line) => println!("{line}"),
            Err(error) => eprintln!("{error}"),
        }
    } else {
        println!("{plan}");
        let mut history = told.history;
        history.sort_by_key(|record| record.at);
        for record in history {
            println!(
                "{:>12.6} {}/{} {:?}",
                record.at.as_nanos() as f64 / 1e9,
                record.process,
                record.claim,
                record.what
            );
        }
        println!("{:#?}\n{summary:#?}", told.strokes);
    }
    if summary.wrong.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// When to stop: after a number of scenarios or at a deadline.
#[derive(Debug, Clone)]
enum Until {
    Told(u64),
    Time(Clock, BootTime),
}

impl Until {
    fn after(seconds: u64) -> Self {
        let clock = Clock::system();
        let end = clock.now().after(Duration::from_secs(seconds));
        Self::Time(clock, end)
    }

    fn is_over(&self, told: u64) -> bool {
        match self {
            Self::Told(all) => told >= *all,
            Self::Time(clock, end) => clock.now() >= *end,
        }
    }
}

fn tell_all(first: u64, until: Until) -> ExitCode {
    let (next, told) = (AtomicU64::new(0), Mutex::new(Vec::new()));
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                loop {
                    let number = next.fetch_add(1, Ordering::SeqCst);
                    if until.is_over(number) {
                        break;
                    }
                    let summary = of_another_process(first.wrapping_add(number));
                    told.lock().unwrap_or_else(std::sync::PoisonError::into_inner).push(summary);
                }
            });
        }
    });
    let told = told.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
    report(&told)
}

/// Runs a scenario in a child process.
fn of_another_process(seed: u64) -> Result<Summary, (u64, String)> {
    let said = |error: String| (seed, error);
    let program = std::env::current_exe().map_err(|error| said(error.to_string()))?;
    let output = Command::new(program).args(["--json", "--story", &seed.to_string()]).output();
    let output = output.map_err(|error| said(error.to_string()))?;
    serde_json::from_slice(&output.stdout)
        .map_err(|_| said(String::from_utf8_lossy(&output.stderr).into_owned()))
}

fn report(told: &[Result<Summary, (u64, String)>]) -> ExitCode {
    let mut kinds: BTreeMap<&str, u64> = BTreeMap::new();
    let (mut seconds, mut grants, mut contended, mut renewals, mut refused) = (0.0, 0, 0, 0, 0);
    let mut bad = 0;
    for story in told {
        let (seed, wrong) = match story {
            Ok(summary) => {
                seconds += summary.seconds;
                grants += summary.grants;
                contended += summary.contended;
                renewals += summary.renewals;
                refused += summary.refused;
                summary.misfortunes.iter().for_each(|kind| *kinds.entry(kind).or_default() += 1);
                (summary.seed, summary.wrong.clone())
            }
            Err((seed, error)) => (*seed, vec![format!("the scenario did not finish: {error}")]),
        };
        if !wrong.is_empty() {
            bad += 1;
            println!("seed {seed}:\n  {}", wrong.join("\n  "));
            println!("  replay: cargo run --profile quick -p leasehold-simulation -- --story {seed}");
        }
    }
    let kinds: Vec<_> = kinds.iter().map(|(kind, times)| format!("{kind} {times}")).collect();
    println!("injected faults: {}", kinds.join(", "));
    let times = |point| told.iter().flatten().filter_map(|story| story.fired.get(&point)).sum::<u64>();
    let fired = Point::ALL.map(|point| format!("{point:?} {}", times(point)));
    println!("buggify points: {}", fired.join(", "));
    let points = Point::ALL.into_iter().filter(|point| times(*point) > 0).count();
    println!(
        "in all: {} scenarios, {:.1} simulated hours, {} kinds of faults, {points} buggify points: {grants} grants, \
         {contended} contended, {renewals} renewals, {refused} stale writes rejected; {bad} failed",
        told.len(),
        seconds / 3600.0,
        kinds.len(),
    );
    let enough = contended > 0 && (points == Point::ALL.len() || told.len() < ALL_POINTS_IN);
    if bad == 0 && enough { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
