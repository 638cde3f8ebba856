//! The entry point: starts an internal helper process, or parses the arguments and calls the subcommand.

use std::ffi::OsString;
use std::process::ExitCode;

use leasehold::Code;

use crate::cli::args::{Cli, Command};
use crate::cli::usage::{self, Parsed};
use crate::cli::{completions, man};
use crate::commands::acquire::{self, keeper};
use crate::commands::lead::{self, hooks};
#[cfg(feature = "top")]
use crate::commands::top;
use crate::commands::{
    bench, break_lease, check, config, cron, doctor, explain, forget, history, init, jobs, list, pause,
    prune, release, renew, resume, run, status, torture, trigger, watch,
};
use crate::context::settings;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::{self, Printer};
use crate::process::guard;
use crate::runner::wait::helper;
use crate::runner::{capture, traces};
use crate::sys::{ffi, signals};

/// Runs the command with the arguments of this process.
pub fn main() -> ExitCode {
    ffi::tune_allocator();
    ffi::restrict_nss();
    ffi::reset_sigchld();
    let argv: Vec<OsString> = std::env::args_os().collect();
    if argv.get(1).is_some_and(|word| word == guard::FLAG) {
        return ExitCode::from(guard::main(&argv));
    }
    if argv.get(1).is_some_and(|word| word == helper::FLAG) {
        return ExitCode::from(helper::main(&argv));
    }
    if argv.get(1).is_some_and(|word| word == hooks::FLAG) {
        return ExitCode::from(hooks::main(&argv));
    }
    if argv.get(1).is_some_and(|word| word == torture::FLAG) {
        return ExitCode::from(torture::main(&argv));
    }
    if argv.get(1).is_some_and(|word| word == capture::RELAY_FLAG) {
        return ExitCode::from(capture::relay(&argv));
    }
    let code = parse_and_run(&argv);
    guard::reap_dismissed();
    if code == exit::signalled(libc::SIGINT) {
        signals::die_if_interrupted();
    }
    ExitCode::from(code)
}

fn parse_and_run(argv: &[OsString]) -> u8 {
    let cli = match usage::parse(argv) {
        Ok(Parsed::Command(cli)) => cli,
        Ok(Parsed::Text(text)) => {
            printer::print_help(&text);
            return exit::OK;
        }
        Err(failure) => {
            let json = usage::wants_json(argv);
            let color = usage::wants_color(argv, &std::io::stderr());
            // If the log is unusable, the error still goes to stderr.
            drop(settings::log(usage::log_destination(argv)));
            Printer { level: 0, tty: false, json, color }.error(&failure);
            return failure.exit;
        }
    };
    let printer = settings::printer(&cli.global);
    // Only these are traced. The other subcommands are short and often called in loops.
    let is_traced = matches!(cli.command, Some(Command::Run(_) | Command::Lead(_)));
    let _export_guard = is_traced.then(|| traces::start_export(printer));
    match settings::log(cli.global.log.clone()).and_then(|()| dispatch(*cli, argv, printer)) {
        Ok(code) => code,
        Err(failure) => {
            printer.error(&failure);
            failure.exit
        }
    }
}

fn dispatch(cli: Cli, argv: &[OsString], printer: Printer) -> Result<u8, Failure> {
    let Cli { global, command } = cli;
    let Some(command) = command else {
        printer::print(&config::overview(&global));
        return Ok(exit::OK);
    };
    match command {
        Command::Explain(args) => explain::explain(args.subject.as_deref()),
        Command::Completions(args) => Ok(completions::completions(&args)),
        Command::LockNames(args) => block_on(async { Ok(completions::names(args).await) }),
        Command::Man(args) => man::man(&args, printer),
        Command::Init(args) => block_on(init::init(args, &global, printer)),
        Command::Config(args) => config::config(args, &global, printer),
        Command::Run(args) => block_on(run::run(*args, &global, argv, printer)),
        Command::Cron(args) => block_on(cron::cron(args, &global, usage::parse_run, printer)),
        Command::RebootLine(args) => block_on(cron::reboot::supervisor::run(args, printer)),
        Command::Lead(args) => block_on(lead::lead(*args, &global, argv, printer)),
        Command::Acquire(args) => block_on(acquire::acquire(args, &global, printer)),
        Command::Try(args) => block_on(acquire::try_acquire(args, &global, printer)),
        Command::Check(args) => block_on(check::check(args, &global, printer)),
        Command::Renew(args) => block_on(renew::renew(args, &global, printer)),
        Command::Release(args) => block_on(release::release(args, &global, printer)),
        Command::Break(args) => block_on(break_lease::break_lease(args, &global, printer)),
        Command::Keeper(args) => block_on(keeper::run(args, &global, printer)),
        Command::List(args) => block_on(list::list(args, &global, printer)),
        Command::History(args) => block_on(history::history(args, &global, printer)),
        Command::Jobs(args) => block_on(jobs::jobs(args, &global, printer)),
        Command::Watch(args) => block_on(watch::watch(args, &global, printer)),
        #[cfg(feature = "top")]
        Command::Top(args) => block_on(top::top(args, &global, printer)),
        #[cfg(feature = "serve")]
        Command::Serve(args) => block_on(crate::commands::serve::serve(args, &global, printer)),
        Command::Status(args) => block_on(status::status(args, &global, printer)),
        Command::Pause(args) => block_on(pause::pause(args, &global, printer)),
        Command::Resume(args) => block_on(resume::resume(args, &global, printer)),
        Command::Doctor(args) => block_on(doctor::doctor(args, &global, usage::parse_invocation, printer)),
        Command::Bench(args) => block_on(bench::bench(args, &global, printer)),
        Command::Torture(args) => block_on(torture::torture(args, &global, printer)),
        Command::Prune(args) => block_on(prune::prune(args, &global, printer)),
        Command::Trigger(args) => block_on(trigger::trigger(args, &global, printer)),
        Command::Forget(args) => block_on(forget::forget(args, &global, printer)),
    }
}

/// Runs a future on a single-threaded runtime on the main thread, which lives as long as the process.
fn block_on<T>(future: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| {
        Failure::new(Code::BUG, exit::BUG, format!("cannot set up timers and I/O: {error}"))
    })?;
    runtime.block_on(future)
}
