//! `--required`: exit code 0 means that the command has run to its end, under the lock.

use leasehold::Code;
use leasehold::config::{LockSettings, OnBusy, OnInterrupt, OnLost, OnPaused, StoreDown};

use crate::output::error::Failure;
use crate::runner::args::RunArgs;

/// Sets what the flag implies, and drops the configured settings under which a run could exit with 0 without its work.
pub(super) fn prepare(args: &mut RunArgs, rules: &mut LockSettings) -> Result<(), Failure> {
    if args.options.firing.is_some() {
        return Err(scheduled_failure());
    }
    refuse_contradictions(args)?;
    args.busy = Some(OnBusy::Fail);
    args.store_down = Some(StoreDown::Fail);
    args.options.paused = Some(OnPaused::Fail);
    args.options.on_interrupt = Some(OnInterrupt::Fail);
    rules.on_lost.take_if(|on_lost| on_lost.value == OnLost::Ignore);
    // A configured standby and retries apply only to a run with a period or a key.
    rules.once = None;
    Ok(())
}

/// Returns the error for a line of `leasehold cron` that has the flag.
pub(crate) fn scheduled_failure() -> Failure {
    Failure::usage(Code::FLAG, "--required cannot be used in a line of leasehold cron").hint(
        "remove --required: one host runs the job, and the others skip it; --overdue reports a missed job",
    )
}

fn refuse_contradictions(args: &RunArgs) -> Result<(), Failure> {
    const SKIPS_DONE_WORK: &str = "skips work that is already done";
    const NEEDS_ONCE: &str = "is for a job with --once, which may be skipped";
    let options = &args.options;
    let contradictions = [
        (args.busy == Some(OnBusy::Skip), "--busy skip", "exits with 0 if the lock is held"),
        (args.busy == Some(OnBusy::Replace), "--busy replace", "stops the holder; --wait 10m waits for it"),
        (options.paused == Some(OnPaused::Skip), "--paused skip", "exits with 0 if the lock is paused"),
        (args.store_down == Some(StoreDown::Skip), "--store-down skip", "exits with 0 if the store is down"),
        (args.store_down == Some(StoreDown::Run), "--store-down run", "may run the command without the lock"),
        (args.on_lost == Some(OnLost::Ignore), "--on-lost ignore", "lets the command go on without the lock"),
        (
            options.on_interrupt == Some(OnInterrupt::Accept),
            "--on-interrupt accept",
            "exits with 0 if the command stops halfway",
        ),
        (options.once.is_some(), "--once", SKIPS_DONE_WORK),
        (options.once_key.is_some(), "--once-key", SKIPS_DONE_WORK),
        (args.mode.overlap.is_some(), "--overlap", NEEDS_ONCE),
        (options.standby.is_some_and(|time| !time.is_zero()), "--standby", NEEDS_ONCE),
        (options.retries.is_some_and(|count| count > 0), "--retries", NEEDS_ONCE),
        (options.retry_delay.is_some(), "--retry-delay", NEEDS_ONCE),
        (options.dry_run, "--dry-run", "exits with 0 without running the command"),
    ];
    for (is_given, flag, effect) in contradictions {
        if is_given {
            return Err(Failure::usage(Code::FLAG, format!("--required cannot be used with {flag}"))
                .hint(format!("remove one of them: {flag} {effect}")));
        }
    }
    Ok(())
}
