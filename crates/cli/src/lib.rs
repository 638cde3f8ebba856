//! The `leasehold` command: runs a command on one of N servers.
//!
//! | to change | look in |
//! |---|---|
//! | a flag or its help | `args` |
//! | an exit code | `exit` |
//! | messages and verbosity | `talk`, `failure`; destinations in `log` |
//! | the steps of `run` | `run` |
//! | `lead` between terms | `lead`; systemd notification in `notify`; `--on-elected` in `switch` |
//! | when a command is stopped | `timetable` (deadlines), `supervise` (enforcement) |
//! | trace export | `traces` |
//! | signals, process groups, the terminal | `signals`, `child`, `terminal`, `sys` |
//! | Ctrl-Z and `fg` | `job`; `stand_in` while waiting in the queue |
//! | killing the command when `run` cannot | `guard` |
//! | leases that scripts hold across processes | `acquire`, `script`, `check`, `keeper` |
//! | ending another holder's lease | `breaking`; `--busy replace` in `replace` |
//! | the control socket of `run` | `sock` (server), `ask` (client), `nested` |
//! | calls to the library | `hold`; markers and records in `books` |
//! | `list`, `status`, `history` | `list`, `look` with `look_beside`, `past_runs`; flags in `look_args` |
//! | `watch` | `watch` (polling), `events` (event detection) |
//! | `doctor` | `doctor` (store checks are in the library), `cron` with `shell_line` |
//! | `bench` | `bench`, `bench_rows` |
//! | `torture` | `torture` (contenders and verdict; the test itself is in the `witness` crate) |
//! | `top` | `top` (polling, keys), `screen` (rendering) |
//! | shell completions and man pages | `completions`, `man`; both are generated from `args` |
//! | `init` | `init` (the fencing SQL is in the `fence` crate) |
//! | `--shared`, `--slots`, `--also` | `share` (validation), `leases` (held leases) |
//! | `--once`, `--at-least`, reports | `options` (flags), `beside` (behaviour), `account` |
//!
//! # What this command does not do
//!
//! It never reads from the current directory, and runs the command through a shell only with `-c`. It does
//! not proxy the command's stdin, stdout or stderr, except that `--only-errors` captures the last two.

mod account;
mod acquire;
mod advice;
mod alarm;
mod ancestry;
mod args;
mod ask;
mod bench;
mod bench_rows;
mod beside;
mod books;
mod breaking;
mod care_args;
mod check;
mod child;
mod columns;
mod completions;
mod cron;
mod dashes;
mod doctor;
mod dry_run;
mod events;
mod exit;
mod explain;
mod failure;
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod fuzz;
mod guard;
mod history;
mod hold;
mod human;
mod init;
mod job;
mod keeper;
mod lead;
mod lead_args;
mod leases;
mod list;
mod listener;
mod log;
mod look;
mod look_args;
mod look_beside;
mod man;
mod mark_args;
mod nested;
mod notify;
mod only_errors;
mod options;
mod overdue;
mod pass;
mod past_runs;
mod pause;
mod plan;
#[cfg(test)]
mod recipes;
mod replace;
mod report;
mod run;
mod runs;
#[cfg(feature = "top")]
mod screen;
mod script;
mod script_args;
mod settings;
mod share;
mod shell_line;
mod show;
mod signals;
mod sock;
mod stand_in;
mod supervise;
mod switch;
mod sys;
mod talk;
mod terminal;
mod timetable;
#[cfg(feature = "top")]
mod top;
mod torture;
mod traces;
mod usage;
mod view;
mod waiting;
mod watch;

use std::ffi::OsString;
use std::process::ExitCode;

use args::{Cli, Command};
use failure::Failure;
use leasehold::Code;
use talk::Talk;
use usage::Asked;

/// Runs the command with the arguments of this process.
#[must_use]
pub fn main() -> ExitCode {
    sys::allocate_modestly();
    sys::look_up_hosts_alone();
    let words: Vec<OsString> = std::env::args_os().collect();
    if words.get(1).is_some_and(|word| word == guard::FLAG) {
        return ExitCode::from(guard::main(&words));
    }
    if words.get(1).is_some_and(|word| word == stand_in::FLAG) {
        return ExitCode::from(stand_in::main(&words));
    }
    if words.get(1).is_some_and(|word| word == switch::FLAG) {
        return ExitCode::from(switch::main(&words));
    }
    if words.get(1).is_some_and(|word| word == torture::FLAG) {
        return ExitCode::from(torture::main(&words));
    }
    if words.len() == 2 && words[1] == only_errors::DISCARD_FLAG {
        return ExitCode::from(only_errors::discard());
    }
    let code = obey(&words);
    signals::die_if_interrupted(code);
    ExitCode::from(code)
}

fn obey(words: &[OsString]) -> u8 {
    let cli = match usage::parse(words) {
        Ok(Asked::Work(cli)) => cli,
        Ok(Asked::Text(text)) => {
            talk::print(&text);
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
        talk::print(&show::first_screen(&global));
        return Ok(exit::OK);
    };
    match command {
        Command::Explain(args) => explain::explain(args.subject.as_deref()),
        Command::Completions(args) => Ok(completions::completions(&args)),
        Command::LockNames(args) => block_on(async { Ok(completions::names(args).await) }),
        Command::Man(args) => man::man(&args, talk),
        Command::Init(args) => block_on(init::init(args, &global, talk)),
        Command::Config(args) => show::config(args, &global, talk),
        Command::Run(args) => block_on(run::run(*args, &global, words, talk)),
        Command::Lead(args) => block_on(lead::lead(*args, &global, words, talk)),
        Command::Acquire(args) => block_on(acquire::acquire(args, &global, talk)),
        Command::Try(args) => block_on(acquire::only_try(args, &global, talk)),
        Command::Check(args) => block_on(check::check(args, &global, talk)),
        Command::Renew(args) => block_on(script::renew(args, &global, talk)),
        Command::Release(args) => block_on(script::release(args, &global, talk)),
        Command::Break(args) => block_on(breaking::end(args, &global, talk)),
        Command::Keeper(args) => block_on(keeper::keep(args, &global, talk)),
        Command::List(args) => block_on(list::list(args, &global, talk)),
        Command::History(args) => block_on(past_runs::history(args, &global, talk)),
        Command::Watch(args) => block_on(watch::watch(args, &global, talk)),
        #[cfg(feature = "top")]
        Command::Top(args) => block_on(top::top(args, &global, talk)),
        Command::Status(args) => block_on(look::status(args, &global, talk)),
        Command::Pause(args) => block_on(pause::pause(args, &global, talk)),
        Command::Resume(args) => block_on(pause::resume(args, &global, talk)),
        Command::Doctor(args) => block_on(doctor::doctor(args, &global, talk)),
        Command::Bench(args) => block_on(bench::bench(args, &global, talk)),
        Command::Torture(args) => block_on(torture::torture(args, &global, talk)),
        Command::Forget(args) => block_on(pause::forget(args, &global, talk)),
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
