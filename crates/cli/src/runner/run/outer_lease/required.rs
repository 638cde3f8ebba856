//! Runs the command of `--required` inside an enclosing `run`.
//!
//! Other nested runs exec their command. This one stays its parent, because a command that has been interrupted, or has
//! outlived the lease, may exit with 0.

use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;

use crate::context::global::Global;
use crate::context::observer::ClientObserver;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::Printer;
use crate::runner::nested::OuterRun;
use crate::runner::plan::Plan;
use crate::runner::run::errors::lost_failure;
use crate::runner::run::{CommandResult, Run};
use crate::sys::signals::Signals;

pub(super) async fn run(
    plan: &mut Plan,
    outer: &OuterRun,
    argv: &[OsString],
    global: &Global,
    signals: &mut Signals,
    printer: Printer,
) -> Result<u8, Failure> {
    // The enclosing run has the time limit, and kills a command that does not stop.
    plan.at_most = None;
    plan.stop_grace.get_or_insert(Duration::MAX);
    let observer = Arc::new(ClientObserver::new(printer));
    let run = Run { outer: Some(outer), ..Run::new(plan, argv, global, &observer, printer, None) };
    let started = run.clock.now();
    let code = match run.run_command(None, None, "", signals).await? {
        CommandResult::Signalled(signal) => exit::signalled(signal),
        CommandResult::Ended { ended, .. } => ended.code(),
    };
    if code == exit::OK && !outer.still_holds().await {
        let ran = run.clock.now().since(started);
        let failure = lost_failure(&plan.name, outer.token(), ran, "the outer run no longer confirms it");
        return Err(failure.row("command", "exited with 0, but the lease was lost before it finished"));
    }
    Ok(code)
}
