//! `leasehold run`: runs a command under a lock.

pub(crate) mod dry_run;

use std::ffi::OsString;
use std::sync::Arc;

use leasehold::config::exact;

use crate::context::global::Global;
use crate::context::observer::ClientObserver;
use crate::context::{connect, settings};
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::log::Log;
use crate::output::printer::Printer;
use crate::runner::args::RunArgs;
use crate::runner::plan::{self, Plan};
use crate::runner::run::{NOT_RUN, Run, catch_signals, outer_lease, start_guard};
use crate::runner::store_timeout;

pub(crate) const RUN_HELP: &str = "\
Examples:
  leasehold run report:daily -- ./report.sh           skip if another server holds the lock
  leasehold run deploy:prod --wait 5m -- ./deploy.sh  wait up to 5 minutes for the lock
  leasehold run stock --busy fail -- ./stock.sh       exit 75 if another server holds the lock
  leasehold run report --once daily -- ./report.sh    once a day, on the first server to try
  leasehold run smtp --slots 5 -w 10m -- ./send.sh    five at once, the others wait

If the lease cannot be renewed, the command gets TERM, then KILL, before it expires (exit 79).
Otherwise leasehold exits with the command's code. More: leasehold explain exit-codes";

/// Runs a command under a lock.
pub(crate) async fn run(
    args: RunArgs,
    global: &Global,
    argv: &[OsString],
    printer: Printer,
) -> Result<u8, Failure> {
    let mut signals = catch_signals(false)?;
    let config = settings::config(global)?;
    Log::global().set_lock(&args.name, &config)?;
    let mut plan = Plan::new(args, global, &config)?;
    let report = plan.options.report.take();
    let observer = Arc::new(ClientObserver::new(printer));
    printer.debug(format_args!("{}: ttl {}, grace {}", plan.name, exact(plan.ttl), exact(plan.grace)));
    if let Some(result) =
        outer_lease::under_outer_lease(&mut plan, &config, argv, global, &mut signals, printer).await
    {
        return result;
    }
    if plan.options.dry_run {
        let shown = tokio::select! {
            biased;
            signal = signals.next_termination() => return Ok(exit::signalled(signal)),
            shown = dry_run::run(&config, &plan, printer) => shown,
        };
        return shown.map(|()| exit::OK).map_err(|error| connect::failure(&error, NOT_RUN, false));
    }
    // Spawn the guard first, so that its startup overlaps with the store request.
    let guard = if plan.options.only_errors { None } else { Some(start_guard(&plan, printer)?) };
    let run = Run::new(&plan, argv, global, &observer, printer, guard);
    let opened = {
        let program = plan::program(&plan);
        let open = connect::open_to_lock(
            &config,
            &plan.store,
            (program.as_deref(), plan.wait.is_some()),
            &observer,
            printer,
        );
        let open = store_timeout::within_wait(&plan, run.start, plan.wait, open);
        tokio::select! {
            biased;
            signal = signals.next_termination() => Err(Ok(exit::signalled(signal))),
            opened = open => opened.map_err(Err),
        }
    };
    let (client, result) = match opened {
        Ok(client) => {
            let result = run.execute(&client, &mut signals).await;
            (Some(client), result)
        }
        Err(Err(error)) => (None, Box::pin(run.traced(run.on_store_error(&error, &mut signals))).await),
        Err(Ok(signalled)) => (None, Ok(signalled)),
    };
    // Print the error first, because the remaining store requests may be slow.
    let code = result.as_ref().copied().unwrap_or_else(|failure| {
        printer.error(failure);
        failure.exit
    });
    if let Some(report) = report {
        run.bookkeeper.report(report, &plan.store.to_string(), &result);
    }
    if let Some(client) = client {
        run.record_outcome(&client, &result).await;
        run.close(client).await;
    }
    Ok(code)
}
