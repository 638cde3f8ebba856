//! Runs parts in order, and prints their results.

use std::io::Write as _;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use super::Part;
use crate::Result;
use crate::command::{Priority, catch_interrupts, interrupted};
use crate::context::{Context, Session};
use crate::report::Report;
use crate::stopwatch::Stopwatch;
use crate::tally::Tally;

/// Each of these parts runs several tests at once.
const CONCURRENT_PARTS: usize = 2;

/// Runs the parts, and returns whether all passed. With `strict`, a skip is a failure.
pub(crate) fn run(parts: &[&Part], context: &Context, strict: bool) -> Result<bool> {
    let mut sequence = Sequence::new(context)?;
    sequence.run(parts)?;
    Ok(sequence.finish(strict))
}

/// A part that has run.
#[derive(Debug)]
pub(crate) struct FinishedPart<'a> {
    name: &'static str,
    session: Session<'a>,
    elapsed: Duration,
}

/// The parts of one command, which share a summary.
#[derive(Debug)]
pub(crate) struct Sequence<'a> {
    context: &'a Context,
    report: Report,
    stopwatch: Stopwatch,
}

impl<'a> Sequence<'a> {
    pub(crate) fn new(context: &'a Context) -> Result<Self> {
        catch_interrupts()?;
        Ok(Self { context, report: Report::default(), stopwatch: Stopwatch::start() })
    }

    /// Runs and shows the parts. If the build is among them and fails, it stops there and returns `false`.
    pub(crate) fn run(&mut self, parts: &[&Part]) -> Result<bool> {
        let context = self.context;
        std::thread::scope(|scope| {
            // Servers download while the earlier parts compile.
            if parts.iter().any(|part| part.name == "servers") {
                scope.spawn(|| context.tools());
            }
            for group in parts.chunk_by(|one, next| one.is_concurrent && next.is_concurrent) {
                let [part] = group else {
                    self.run_concurrently(group)?;
                    continue;
                };
                // The name appears before the result, since a part may take minutes.
                print!("{:<12} ", part.name);
                std::io::stdout().flush()?;
                if !self.show_result(run_part(part, context, Priority::Normal)?) && part.name == "build" {
                    return Ok(false);
                }
            }
            Ok(true)
        })
    }

    /// Runs a few parts at a time. When one ends, the next starts.
    fn run_concurrently(&mut self, parts: &[&Part]) -> Result<()> {
        let context = self.context;
        let next = &AtomicUsize::new(0);
        std::thread::scope(|scope| {
            let (sender, finished) = mpsc::channel();
            for _ in 0..CONCURRENT_PARTS {
                let sender = sender.clone();
                scope.spawn(move || {
                    while let Some(part) = parts.get(next.fetch_add(1, Ordering::Relaxed)) {
                        let result = run_part(part, context, Priority::Normal);
                        let is_error = result.is_err();
                        if sender.send(result).is_err() || is_error {
                            break;
                        }
                    }
                });
            }
            drop(sender);
            for part in finished {
                self.show(part?);
            }
            Ok(())
        })
    }

    /// Prints and records the result of a part that ran on another thread.
    pub(crate) fn show(&mut self, part: FinishedPart<'_>) {
        print!("{:<12} ", part.name);
        self.show_result(part);
    }

    /// Prints and records a part's result, and returns whether it passed.
    fn show_result(&mut self, FinishedPart { name, session, elapsed }: FinishedPart<'_>) -> bool {
        let Session { priority, problems, failed_tests, notes, skipped, tally, .. } = session;
        let verdict = match (problems.is_empty(), skipped.is_empty()) {
            (false, _) => "FAILED",
            (true, false) => "partial",
            (true, true) => "ok",
        };
        let counts = if tally == Tally::default() { String::new() } else { format!("   {tally}") };
        let beside = if priority == Priority::Idle { "   beside the tests" } else { "" };
        println!("{verdict:<8}{:>5.1} min{counts}{beside}", elapsed.as_secs_f64() / 60.0);
        notes.iter().for_each(|note| println!("  {note}"));
        problems.iter().for_each(|problem| println!("  | {}", problem.replace('\n', "\n  | ")));
        self.report.add(name, !problems.is_empty(), tally, skipped);
        self.report.add_failed_tests(name, &failed_tests);
        problems.is_empty()
    }

    /// Prints the summary, and returns whether all parts passed. With `strict`, a skip is a failure.
    pub(crate) fn finish(self, strict: bool) -> bool {
        println!("{}", self.report.text(self.stopwatch.elapsed(), strict));
        self.report.passed(strict)
    }
}

/// Runs a part, and prints nothing. The error is a string, so that a thread can return it.
pub(crate) fn run_part<'a>(
    part: &Part,
    context: &'a Context,
    priority: Priority,
) -> Result<FinishedPart<'a>, String> {
    let stopwatch = Stopwatch::start();
    let mut session = Session::new(context, part.name, priority).map_err(|error| error.to_string())?;
    if let Err(error) = (part.run)(&mut session) {
        session.problems.push(format!("error: {error}"));
    }
    if interrupted() {
        return Err("interrupted".to_owned());
    }
    Ok(FinishedPart { name: part.name, session, elapsed: stopwatch.elapsed() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::Tier;
    use crate::parts::part;

    /// Returns a context whose logs are not those of the run that tests it.
    fn context() -> Context {
        let mut context = Context::new(Tier::Default).unwrap();
        context.workspace.target_directory = context.scratch.path().to_owned();
        context
    }

    fn leave_mark(session: &mut Session<'_>) -> Result<()> {
        Ok(std::fs::write(session.context.target().join("mark"), "")?)
    }

    fn wait_for_mark(session: &mut Session<'_>) -> Result<()> {
        let stopwatch = Stopwatch::start();
        while !session.context.target().join("mark").exists() {
            if stopwatch.elapsed() > Duration::from_secs(60) {
                return Err("no part has left the mark".into());
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    }

    #[test]
    fn a_long_part_does_not_delay_those_after_it() {
        let long = part("long", Tier::Default, wait_for_mark, "").concurrent();
        let short = part("short", Tier::Default, leave_mark, "").concurrent();
        let empty = part("empty", Tier::Default, |_| Ok(()), "").concurrent();
        assert!(run(&[&long, &short, &empty], &context(), true).unwrap());
    }

    #[test]
    fn only_a_failed_build_stops_the_later_parts() {
        for (name, goes_on) in [("build", false), ("tests", true)] {
            let context = context();
            let failing = part(name, Tier::Default, |_| Err("broken".into()), "");
            let later = part("later", Tier::Default, leave_mark, "");
            assert!(!run(&[&failing, &later], &context, true).unwrap());
            assert_eq!(context.target().join("mark").exists(), goes_on);
        }
    }
}
