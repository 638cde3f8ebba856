//! Runs tests in parallel. Most of them wait for timers, so more start while the processors are idle.

use std::cmp::Reverse;
use std::fmt::Write as _;
use std::sync::mpsc;
use std::time::Duration;

use super::load::Load;
use super::plan::Test;
use crate::command::{Exit, interrupted};
use crate::context::{Outcome, Session, run_captured};
use crate::stopwatch::Stopwatch;
use crate::tally::{self, Tally};
use crate::{Result, failed_tests};

/// For each test of a process.
const TIME_LIMIT: Duration = Duration::from_secs(900);
/// What a conformance case prints about a step that a slow machine has kept it from judging.
const INCONCLUSIVE: &str = ": inconclusive, because ";
const MAX_TESTS_PER_CPU: usize = 5;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

/// Runs the tests, counts them, and writes their times beside the log.
pub(super) fn run(session: &mut Session<'_>, mut tests: Vec<Test>) -> Result<()> {
    put_long_tests_first(&mut tests);
    let (alone, shared) = tests.into_iter().partition(|test| test.is_alone);
    let cpus = std::thread::available_parallelism()?.get();
    let max_parallel = session.context.threads.unwrap_or(cpus * MAX_TESTS_PER_CPU).max(1);
    let mut times = String::new();
    for (tests, max_parallel) in [(shared, max_parallel), (alone, 1)] {
        run_batch(session, tests, (cpus, max_parallel), &mut times)?;
    }
    Ok(std::fs::write(session.log_path_with_extension("times.tsv"), times)?)
}

/// Otherwise the run would end with a few long tests, and idle processors. A test of a larger tier tends to take longer.
fn put_long_tests_first(tests: &mut [Test]) {
    tests.sort_by_key(|test| Reverse((test.is_series(), test.is_heavy, test.tier)));
}

fn run_batch(
    session: &mut Session<'_>,
    mut queue: Vec<Test>,
    (cpus, max_parallel): (usize, usize),
    times: &mut String,
) -> Result<()> {
    let root = session.context.root();
    let mut running = 0;
    let mut running_heavy = 0;
    let (sender, finished) = mpsc::channel();
    let mut load = Load::default();
    let capacity = f64::from(u32::try_from(cpus)?);
    std::thread::scope(|scope| {
        while !(running == 0 && (queue.is_empty() || interrupted())) {
            let load = load.sample();
            let has_room = running < max_parallel && (running <= cpus || load < capacity);
            let next = queue.iter().position(|test| !test.is_heavy || running_heavy <= cpus);
            if let Some(next) = next.filter(|_| has_room && !interrupted()) {
                let test = queue.remove(next);
                let sender = sender.clone();
                let time_limit = TIME_LIMIT * u32::try_from(test.names.len().max(1))?;
                running += 1;
                running_heavy += usize::from(test.is_heavy);
                scope.spawn(move || {
                    let stopwatch = Stopwatch::start();
                    let outcome = run_captured(&test.command_line().timeout(time_limit), root);
                    drop(sender.send((
                        test,
                        stopwatch.elapsed(),
                        outcome.map_err(|error| error.to_string()),
                    )));
                });
            }
            let first = finished.recv_timeout(SAMPLE_INTERVAL);
            for (test, elapsed, outcome) in first.into_iter().chain(finished.try_iter()) {
                running -= 1;
                running_heavy -= usize::from(test.is_heavy);
                let verdict = record(session, &test, &outcome?)?;
                let version = test.version.unwrap_or_default();
                writeln!(times, "{}\t{:.2}\t{verdict}\t{version}", test.id, elapsed.as_secs_f64())?;
            }
        }
        Ok(())
    })
}

fn record(session: &mut Session<'_>, test: &Test, outcome: &Outcome) -> Result<&'static str> {
    let command = test.command_line();
    session.log(&command, &outcome.output)?;
    let counted = Tally::parse(&outcome.output);
    let inconclusive = outcome.output.lines().filter(|line| line.contains(INCONCLUSIVE));
    session.notes.extend(inconclusive.map(|line| format!("{}: {line:.160}", test.id)));
    let reasons = tally::skipped(&outcome.output);
    let problem = match outcome.exit {
        Exit::TimedOut => "exceeded its time limit",
        Exit::Failure => "failed",
        Exit::Success if !reasons.is_empty() => {
            session.tally.skipped += 1;
            session.skipped.extend(reasons);
            return Ok("skipped");
        }
        // An example has no names, and prints no counts.
        Exit::Success if counted.passed >= u64::try_from(test.names.len())? => {
            session.tally.passed += counted.passed.max(1);
            return Ok("passed");
        }
        Exit::Success => "exited without a result",
    };
    session.tally.passed += counted.passed;
    session.tally.failed += counted.failed.max(1);
    let failures = failed_tests::of_libtest(&outcome.output);
    if failures.is_empty() {
        session.failed_tests.push(format!("{} {problem}", test.id));
    }
    for failure in failures {
        // Only the id of a series lacks the test's name.
        let details = match test.names.as_slice() {
            [name] => failure.trim_start_matches(name.as_str()).trim_start(),
            _ => failure.as_str(),
        };
        session.failed_tests.push(format!("{} {details}", test.id));
    }
    session.fail(&command, &format!("{} {problem}\n", test.id), &outcome.output);
    Ok("failed")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::CommandLine;

    #[test]
    fn series_and_heavy_tests_start_first_and_quick_tests_last() {
        let test = |id: &str| Test::new(id.to_owned(), CommandLine::new("true"));
        let mut tests = [
            test("core/lib::unit"),
            test("redis/integration::server"),
            Test { is_heavy: true, ..test("core/lib::heavy") },
            Test { names: vec!["a".to_owned(), "b".to_owned()], ..test("cli/command::series") },
        ];
        put_long_tests_first(&mut tests);
        assert_eq!(
            tests.map(|test| test.id),
            ["cli/command::series", "core/lib::heavy", "redis/integration::server", "core/lib::unit"]
        );
    }
}
