//! The entry point: starts an internal helper process, or parses the arguments and calls the subcommand.

use std::ffi::OsString;
use std::process::ExitCode;

use leasehold::Code;

use crate::cli::args::{Cli, Command};
use crate::cli::usage::{self, Asked};
use crate::cli::{completions, man};
use crate::commands::acquire::{self, keeper};
use crate::commands::lead::{self, hooks};
#[cfg(feature = "top")]
use crate::commands::top;
use crate::commands::{
    bench, break_lease, check, config, doctor, explain, forget, history, init, list, pause, release, renew,
    resume, run, status, torture, watch,
};
use crate::context::settings;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::{self, Talk};
use crate::process::guard;
use crate::runner::wait::helper;
use crate::runner::{capture, traces};
use crate::sys::{ffi, signals};

/// Runs the command with the arguments of this process.
#[must_use]
pub fn main() -> ExitCode {
    ffi::allocate_modestly();
    ffi::look_up_hosts_alone();
    let words: Vec<OsString> = std::env::args_os().collect();
    if words.get(1).is_some_and(|word| word == guard::FLAG) {
        return ExitCode::from(guard::main(&words));
    }
    if words.get(1).is_some_and(|word| word == helper::FLAG) {
        return ExitCode::from(helper::main(&words));
    }
    if words.get(1).is_some_and(|word| word == hooks::FLAG) {
        return ExitCode::from(hooks::main(&words));
    }
    if words.get(1).is_some_and(|word| word == torture::FLAG) {
        return ExitCode::from(torture::main(&words));
    }
    if words.len() == 2 && words[1] == capture::DISCARD_FLAG {
        return ExitCode::from(capture::discard());
    }
    let code = obey(&words);
    if code == exit::signalled(libc::SIGINT) {
        signals::die_if_interrupted();
    }
    ExitCode::from(code)
}

fn obey(words: &[OsString]) -> u8 {
    let cli = match usage::parse(words) {
        Ok(Asked::Work(cli)) => cli,
        Ok(Asked::Text(text)) => {
            printer::print(&text);
            return exit::OK;
        }
        Err(failure) => {
            let json = usage::wants_json(words);
            let paint = usage::wants_colour(words, &std::io::stderr());
            // If the log is unusable, the error still goes to stderr.
            drop(settings::log(usage::wanted_log(words)));
            Talk { level: 0, tty: false, json, paint }.fail(&failure);
            return failure.exit;
        }
    };
    let talk = settings::talk(&cli.global);
    // Only these are traced. The other subcommands are short and often called in loops.
    let runs = matches!(cli.command, Some(Command::Run(_) | Command::Lead(_)));
    let _until_all_is_said = runs.then(|| traces::send(talk));
    match settings::log(cli.global.log.clone()).and_then(|()| work(*cli, words, talk)) {
        Ok(code) => code,
        Err(failure) => {
            talk.fail(&failure);
            failure.exit
        }
    }
}

fn work(cli: Cli, words: &[OsString], talk: Talk) -> Result<u8, Failure> {
    let Cli { global, command } = cli;
    let Some(command) = command else {
        printer::print(&config::first_screen(&global));
        return Ok(exit::OK);
    };
    match command {
        Command::Explain(args) => explain::explain(args.subject.as_deref()),
        Command::Completions(args) => Ok(completions::completions(&args)),
        Command::LockNames(args) => block_on(async { Ok(completions::names(args).await) }),
        Command::Man(args) => man::man(&args, talk),
        Command::Init(args) => block_on(init::init(args, &global, talk)),
        Command::Config(args) => config::config(args, &global, talk),
        Command::Run(args) => block_on(run::run(*args, &global, words, talk)),
        Command::Lead(args) => block_on(lead::lead(*args, &global, words, talk)),
        Command::Acquire(args) => block_on(acquire::acquire(args, &global, talk)),
        Command::Try(args) => block_on(acquire::only_try(args, &global, talk)),
        Command::Check(args) => block_on(check::check(args, &global, talk)),
        Command::Renew(args) => block_on(renew::renew(args, &global, talk)),
        Command::Release(args) => block_on(release::release(args, &global, talk)),
        Command::Break(args) => block_on(break_lease::end(args, &global, talk)),
        Command::Keeper(args) => block_on(keeper::keep(args, &global, talk)),
        Command::List(args) => block_on(list::list(args, &global, talk)),
        Command::History(args) => block_on(history::history(args, &global, talk)),
        Command::Watch(args) => block_on(watch::watch(args, &global, talk)),
        #[cfg(feature = "top")]
        Command::Top(args) => block_on(top::top(args, &global, talk)),
        Command::Status(args) => block_on(status::status(args, &global, talk)),
        Command::Pause(args) => block_on(pause::pause(args, &global, talk)),
        Command::Resume(args) => block_on(resume::resume(args, &global, talk)),
        Command::Doctor(args) => block_on(doctor::doctor(args, &global, usage::parse_invocation, talk)),
        Command::Bench(args) => block_on(bench::bench(args, &global, talk)),
        Command::Torture(args) => block_on(torture::torture(args, &global, talk)),
        Command::Forget(args) => block_on(forget::forget(args, &global, talk)),
    }
}

/// Runs a future on a single-threaded runtime on the main thread, which lives as long as the process.
fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| {
        Failure::new(Code::BUG, exit::BUG, format!("cannot set up timers and I/O: {error}"))
    })?;
    runtime.block_on(work)
}
