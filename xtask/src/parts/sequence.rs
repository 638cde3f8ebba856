//! Runs parts in order, and prints their results.

use std::io::Write as _;
use std::time::Duration;

use super::Part;
use crate::Result;
use crate::command::{catch_interrupts, interrupted};
use crate::context::{Context, Session};
use crate::report::Report;
use crate::stopwatch::Stopwatch;
use crate::tally::Tally;

/// Each of these parts runs several tests at once.
const CONCURRENT_PARTS: usize = 2;

/// Runs the parts, and returns whether all passed. With `strict`, a skip is a failure.
pub(crate) fn run(parts: &[&Part], context: &Context, strict: bool) -> Result<bool> {
    catch_interrupts()?;
    let mut report = Report::default();
    let stopwatch = Stopwatch::start();
    std::thread::scope(|scope| -> Result<()> {
        // Servers download while the earlier parts compile.
        if parts.iter().any(|part| part.name == "servers") {
            scope.spawn(|| context.tools());
        }
        for group in parts.chunk_by(|one, next| one.is_concurrent && next.is_concurrent) {
            let [part] = group else {
                run_concurrently(group, context, &mut report)?;
                continue;
            };
            // The name appears before the result, since a part may take minutes.
            print!("{:<12} ", part.name);
            std::io::stdout().flush()?;
            if !show(part, run_part(part, context)?, &mut report) && part.name == "build" {
                break;
            }
        }
        Ok(())
    })?;
    println!("{}", report.text(stopwatch.elapsed(), strict));
    Ok(report.passed(strict))
}

/// Splits the parts into lanes. Each lane runs its parts in order, beside the other lanes.
fn run_concurrently(parts: &[&Part], context: &Context, report: &mut Report) -> Result<()> {
    let run_lane = |lane: &[&Part]| -> Result<Vec<_>, String> {
        lane.iter().map(|part| run_part(part, context).map_err(|error| error.to_string())).collect()
    };
    std::thread::scope(|scope| {
        let lanes = parts.chunks(parts.len().div_ceil(CONCURRENT_PARTS));
        let threads: Vec<_> = lanes.map(|lane| (lane, scope.spawn(move || run_lane(lane)))).collect();
        for (lane, thread) in threads {
            let results = thread.join().map_err(|_| "a part panicked")??;
            for (part, finished) in lane.iter().zip(results) {
                print!("{:<12} ", part.name);
                show(part, finished, report);
            }
        }
        Ok(())
    })
}

fn run_part<'a>(part: &Part, context: &'a Context) -> Result<(Session<'a>, Duration)> {
    let stopwatch = Stopwatch::start();
    let mut session = Session::new(context, part.name)?;
    if let Err(error) = (part.run)(&mut session) {
        session.problems.push(format!("error: {error}"));
    }
    if interrupted() {
        return Err("interrupted".into());
    }
    Ok((session, stopwatch.elapsed()))
}

/// Prints and records a part's result, and returns whether it passed.
fn show(part: &Part, (session, elapsed): (Session<'_>, Duration), report: &mut Report) -> bool {
    let Session { problems, failed_tests, notes, skipped, tally, .. } = session;
    let verdict = match (problems.is_empty(), skipped.is_empty()) {
        (false, _) => "FAILED",
        (true, false) => "partial",
        (true, true) => "ok",
    };
    let counts = if tally == Tally::default() { String::new() } else { format!("   {tally}") };
    println!("{verdict:<8}{:>5.1} min{counts}", elapsed.as_secs_f64() / 60.0);
    notes.iter().for_each(|note| println!("  {note}"));
    problems.iter().for_each(|problem| println!("  | {}", problem.replace('\n', "\n  | ")));
    report.add(part.name, !problems.is_empty(), tally, skipped);
    report.add_failed_tests(part.name, &failed_tests);
    problems.is_empty()
}
