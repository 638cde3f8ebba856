//! `cargo xtask test`: runs the parts of one tier.

use std::io::Write as _;
use std::sync::{Mutex, OnceLock};
use std::thread::ScopedJoinHandle;
use std::time::Duration;

use clap::builder::{PossibleValue, PossibleValuesParser};

use crate::command::{catch_interrupts, interrupted};
use crate::context::{Context, Session, Tier};
use crate::parts::runner::STORES;
use crate::parts::{PARTS, Part, Schedule};
use crate::report::Report;
use crate::servers::on_path;
use crate::stopwatch::Stopwatch;
use crate::tally::Tally;
use crate::workspace::Workspace;
use crate::{Result, scratch};

/// Each of these parts runs several tests at once.
const CONCURRENT_PARTS: usize = 2;

const HELP_FOOTER: &str = "\
Parts run in the order above. Servers download in the background, and python, http, java and node run two at a time. Except in the quick tier, clippy and docs run beside the later parts. Each logs to target/xtask/PART.log, and a failure shows the command that repeats it. \
Attributes in the tests' source assign them to tiers; target/xtask/tests.times.tsv lists the ids of the last run.";

/// Runs the tests.
#[derive(Debug, clap::Args)]
#[command(after_long_help = HELP_FOOTER)]
pub(crate) struct Args {
    /// Parts to run [default: all parts of the tier]
    #[arg(value_name = "PART", value_parser = names())]
    parts: Vec<String>,
    /// Only lints, unit tests and SQLite, compiled incrementally
    #[arg(long, conflicts_with_all = ["full", "store"])]
    quick: bool,
    /// Also slow tests, all mutants, models, long simulations and every server version
    #[arg(long)]
    full: bool,
    /// Only the tests of this store
    #[arg(long, value_name = "NAME", value_parser = STORES)]
    store: Option<String>,
    /// Only the tests, or the checks of `platforms`, whose id contains this text; builds only their targets; may be repeated
    #[arg(long, value_name = "TEXT")]
    filter: Vec<String>,
    /// Tests the code that macOS runs, by compiling the workspace with `--cfg leasehold_portable`
    #[arg(long)]
    portable: bool,
    /// Fails if anything is skipped
    #[arg(long)]
    strict: bool,
    /// Lists the parts, each with its smallest tier, and runs none
    #[arg(long)]
    list: bool,
    /// Maximum number of parallel tests [default: five per processor]
    #[arg(long, value_name = "N")]
    test_threads: Option<usize>,
}

fn names() -> PossibleValuesParser {
    PARTS.iter().map(|part| PossibleValue::new(part.name).help(part.about)).collect::<Vec<_>>().into()
}

impl Args {
    fn tier(&self) -> Tier {
        match (self.quick, self.full) {
            (true, _) => Tier::Quick,
            (_, true) => Tier::Full,
            _ => Tier::Default,
        }
    }

    fn selects(&self, part: &Part) -> bool {
        if !self.parts.is_empty() {
            self.parts.iter().any(|name| name == part.name)
        } else if !self.filter.is_empty() {
            matches!(part.name, "build" | "tests")
        } else {
            part.tier.is_some_and(|tier| tier <= self.tier())
                && (part.per_store || self.store.is_none())
                && (part.is_portable || !self.portable)
        }
    }
}

pub(crate) fn run(args: &Args) -> Result<bool> {
    if args.list {
        for Part { name, tier, about, .. } in PARTS {
            let tier = tier.map_or("by name".to_owned(), |tier| format!("{tier:?}").to_lowercase());
            println!("{name:<11} {tier:<8} {about}");
        }
        return Ok(true);
    }
    catch_interrupts()?;
    let parts: Vec<&Part> = PARTS.iter().filter(|part| args.selects(part)).collect();
    if let Some(part) = parts.iter().find(|part| args.portable && !part.is_portable) {
        return Err(format!("the part {} does not take --portable", part.name).into());
    }
    let is_whole_tier = args.parts.is_empty() && args.tier() != Tier::Quick;
    let context = Context {
        workspace: Workspace::load(false)?,
        tier: args.tier(),
        store: args.store.clone(),
        filter: args.filter.clone(),
        portable: args.portable,
        threads: args.test_threads,
        has_background: is_whole_tier
            && parts.iter().any(|part| part.schedule == Schedule::Background)
            && on_path("chrt"),
        scratch: scratch::create()?,
        tools: OnceLock::new(),
        test_binaries: OnceLock::new(),
        programs_built: Mutex::new(false),
    };
    let mut report = Report::default();
    let stopwatch = Stopwatch::start();
    std::thread::scope(|scope| -> Result<()> {
        let context = &context;
        let mut background = Vec::new();
        // Servers download while the earlier parts compile.
        if parts.iter().any(|part| part.name == "servers") {
            scope.spawn(|| context.tools());
        }
        let spawn = |parts: &[&'static Part], is_background: bool| {
            let parts = parts.to_vec();
            let run = move |part| match run_part(part, context, is_background) {
                Ok(finished) => Ok((part, finished)),
                Err(error) => Err(error.to_string()),
            };
            scope.spawn(move || parts.into_iter().map(run).collect())
        };
        let schedule = |part: &Part| match part.schedule {
            Schedule::Background if !context.has_background => Schedule::Alone,
            schedule => schedule,
        };
        let groups =
            parts.chunk_by(|one, next| schedule(one) == schedule(next) && schedule(one) != Schedule::Alone);
        for group in groups {
            let part = group[0];
            match schedule(part) {
                Schedule::Background => background.push(spawn(group, true)),
                Schedule::Concurrent => {
                    let lanes = group.chunks(group.len().div_ceil(CONCURRENT_PARTS));
                    show_all(lanes.map(|lane| spawn(lane, false)).collect(), &mut report)?;
                }
                Schedule::Alone => {
                    // The name appears before the result, since a part may take minutes.
                    print!("{:<11} ", part.name);
                    std::io::stdout().flush()?;
                    if !show(part, run_part(part, context, false)?, &mut report) && part.name == "build" {
                        break;
                    }
                }
            }
        }
        show_all(background, &mut report)
    })?;
    println!("{}", report.text(stopwatch.elapsed(), args.strict));
    Ok(report.passed(args.strict))
}

fn run_part<'a>(part: &Part, context: &'a Context, is_background: bool) -> Result<(Session<'a>, Duration)> {
    let stopwatch = Stopwatch::start();
    let mut session = Session::new(context, part.name)?;
    session.is_background = is_background;
    if let Err(error) = (part.run)(&mut session) {
        session.problems.push(format!("error: {error}"));
    }
    if interrupted() {
        return Err("interrupted".into());
    }
    Ok((session, stopwatch.elapsed()))
}

/// The results of the parts that one thread ran.
type Finished<'a> = Result<Vec<(&'static Part, (Session<'a>, Duration))>, String>;

/// Waits for parts that run on other threads, and shows their results.
fn show_all(threads: Vec<ScopedJoinHandle<'_, Finished<'_>>>, report: &mut Report) -> Result<()> {
    for thread in threads {
        for (part, finished) in thread.join().map_err(|_| "a part panicked")?? {
            print!("{:<11} ", part.name);
            show(part, finished, report);
        }
    }
    Ok(())
}

/// Prints and records a part's result, and returns whether it passed.
fn show(part: &Part, (session, elapsed): (Session<'_>, Duration), report: &mut Report) -> bool {
    let Session { is_background, problems, notes, skipped, tally, .. } = session;
    let verdict = match (problems.is_empty(), skipped.is_empty()) {
        (false, _) => "FAILED",
        (true, false) => "partial",
        (true, true) => "ok",
    };
    let counts = if tally == Tally::default() { String::new() } else { format!("   {tally}") };
    let beside = if is_background { "   beside the tests" } else { "" };
    println!("{verdict:<8}{:>5.1} min{counts}{beside}", elapsed.as_secs_f64() / 60.0);
    notes.iter().for_each(|note| println!("  {note}"));
    problems.iter().for_each(|problem| println!("  | {}", problem.replace('\n', "\n  | ")));
    report.add(part.name, !problems.is_empty(), tally, skipped);
    problems.is_empty()
}
