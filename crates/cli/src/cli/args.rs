//! The root command-line parser, global flags and help text.

use std::ffi::OsString;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use clap::{ArgAction, Args, Parser, Subcommand};
use leasehold::ConfigError;
use leasehold::config::{Descendants, LogTo, OnBusy, OnLost, Scope, StoreDown, Wait, parse_duration};

use crate::care_args::{BENCH_HELP, BenchArgs, DOCTOR_HELP, DoctorArgs, TORTURE_HELP, TortureArgs};
use crate::completions::{COMPLETIONS_HELP, CompletionsArgs, LockNamesArgs};
use crate::init::{INIT_HELP, InitArgs};
use crate::lead_args::{LEAD_HELP, LeadArgs};
use crate::look_args::{HISTORY_HELP, HistoryArgs, LIST_HELP, ListArgs, WATCH_HELP, WatchArgs};
use crate::man::{MAN_HELP, ManArgs};
use crate::mark_args::{ForgetArgs, PauseArgs, ResumeArgs};
use crate::options::OptionArgs;
use crate::script_args::{
    ACQUIRE_HELP, AcquireArgs, BREAK_HELP, BreakArgs, CHECK_HELP, CheckArgs, HeldArgs, KeeperArgs, Nested,
    RELEASE_HELP, RENEW_HELP, TRY_HELP, TryArgs,
};
use crate::share::ShareArgs;

const RUN_EXAMPLES: &str = "\
Examples:
  leasehold run report:daily -- ./report.sh           skip if another server holds the lock
  leasehold run deploy:prod --wait 5m -- ./deploy.sh  wait up to 5 minutes for the lock
  leasehold run stock --busy fail -- ./stock.sh       exit 75 if another server holds the lock
  leasehold run report --once daily -- ./report.sh    once a day, on the first server to try
  leasehold run smtp --slots 5 -w 10m -- ./send.sh    five at once, the others wait

If the lease cannot be renewed, the command gets TERM, then KILL, before it expires (exit 79).
Otherwise leasehold exits with the command's code. More: leasehold explain exit-codes";

const STATUS_EXAMPLES: &str = "\
Exit code: 0 held · 1 free · 2 paused (-q prints nothing)

Examples:
  leasehold status report:daily
  leasehold status report:daily --json | jq .holders[0].host";

const PAUSE_EXAMPLES: &str = "\
While a lock is paused, run skips its command and exits with 0. A current holder may finish.

Examples:
  leasehold pause 'report:*' --for 2h --note 'ledger migration'
  leasehold resume 'report:*'";

const FORGET_EXAMPLES: &str = "\
Examples:
  leasehold forget report:daily --once daily        let today's job run again
  leasehold forget report:daily --once 2025-06-03   delete the marker of another day
  leasehold forget import --once order-10017        delete the marker of a key";

const MAIN_EXAMPLES: &str = "\
Examples:
  leasehold run report:daily -- ./report.sh     hold the lock report:daily while the command runs
  leasehold status report:daily                 show who holds it
  leasehold explain                             list help topics and error codes";

/// Distributed locks: run a command on one of N servers.
#[derive(Debug, Parser)]
#[command(name = "leasehold", version, after_help = MAIN_EXAMPLES, max_term_width = 100)]
#[command(subcommand_help_heading = "Commands")]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a command under a lock; skip it if the lock is held
    #[command(
        override_usage = "leasehold run [OPTIONS] <NAME> -- <COMMAND> [ARGS]...\n       leasehold run [OPTIONS] <NAME> -c <SHELL LINE>"
    )]
    #[command(after_help = RUN_EXAMPLES)]
    Run(Box<RunArgs>),
    /// Run a command on one elected leader; other hosts stand by
    #[command(
        override_usage = "leasehold lead [OPTIONS] <NAME> -- <COMMAND> [ARGS]...\n       leasehold lead [OPTIONS] <NAME> -c <SHELL LINE>"
    )]
    #[command(visible_alias = "elect", after_help = LEAD_HELP)]
    Lead(Box<LeadArgs>),
    /// Get a lease and print its token
    #[command(after_help = ACQUIRE_HELP)]
    Acquire(AcquireArgs),
    /// Short for `acquire --no-wait`
    #[command(after_help = TRY_HELP)]
    Try(TryArgs),
    /// Check that a lease is still held (exit 0 or 79); cheap in loops
    #[command(after_help = CHECK_HELP)]
    Check(CheckArgs),
    /// Renew a lease
    #[command(after_help = RENEW_HELP)]
    Renew(HeldArgs),
    /// Release a lease
    #[command(after_help = RELEASE_HELP)]
    Release(HeldArgs),
    /// List locks, one per line
    #[command(visible_aliases = ["ls", "ps"], after_help = LIST_HELP)]
    List(ListArgs),
    /// Inspect one lock
    #[command(after_help = STATUS_EXAMPLES)]
    Status(StatusArgs),
    /// Show a lock's past runs: host, start, duration and outcome
    #[command(after_help = HISTORY_HELP)]
    History(HistoryArgs),
    /// Print lock events as they happen, or wait for a condition
    #[command(after_help = WATCH_HELP)]
    Watch(WatchArgs),
    /// Show a live, full-screen view of locks
    #[cfg(feature = "top")]
    #[command(after_help = crate::look_args::TOP_HELP)]
    Top(crate::look_args::TopArgs),
    /// Break another holder's lease (asks first)
    #[command(after_help = BREAK_HELP)]
    Break(BreakArgs),
    /// The background renewer of --while-pid (internal)
    #[command(hide = true)]
    Keeper(KeeperArgs),
    /// Block new runs for a while, such as for maintenance
    #[command(after_help = PAUSE_EXAMPLES)]
    Pause(PauseArgs),
    /// End a pause
    Resume(ResumeArgs),
    /// Delete a --once marker so the job can run again
    #[command(after_help = FORGET_EXAMPLES)]
    Forget(ForgetArgs),
    /// Check the store's permissions, clocks and settings; suggest fixes
    #[command(after_help = DOCTOR_HELP)]
    Doctor(DoctorArgs),
    /// Benchmark acquire and release against a raw baseline
    #[command(after_help = BENCH_HELP)]
    Bench(BenchArgs),
    /// Stress-test a lock while processes are killed and frozen
    #[command(after_help = TORTURE_HELP)]
    Torture(TortureArgs),
    /// Create the store's tables, or print the SQL that a database needs
    #[command(after_help = INIT_HELP)]
    Init(InitArgs),
    /// Show the settings and their origins
    Config(ConfigArgs),
    /// Explain an error code or a topic
    Explain(ExplainArgs),
    /// Print a shell completion script
    #[command(after_help = COMPLETIONS_HELP)]
    Completions(CompletionsArgs),
    /// List lock names for the shell completion scripts (internal)
    #[command(hide = true)]
    LockNames(LockNamesArgs),
    /// Get man pages
    #[command(after_help = MAN_HELP)]
    Man(ManArgs),
}

/// Global flags.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// The lock store: a URL, or a name from the config file [env: LEASEHOLD_STORE]
    #[arg(short, long, global = true, value_name = "URL|NAME")]
    pub(crate) store: Option<String>,
    /// Prefix lock names, for example per environment [env: LEASEHOLD_NAMESPACE]
    #[arg(long, global = true, value_name = "NS", hide_short_help = true)]
    pub(crate) namespace: Option<String>,
    /// Require a store with at least this scope: host or fleet [env: LEASEHOLD_SCOPE]
    #[arg(long, global = true, value_name = "SCOPE", value_parser = Scope::from_str, hide_short_help = true)]
    pub(crate) scope: Option<Scope>,
    /// Timeout for a response from the store [default: 5s] [env: LEASEHOLD_TIMEOUT]
    #[arg(long, global = true, value_name = "DUR", value_parser = some_time, hide_short_help = true)]
    pub(crate) timeout: Option<Duration>,
    /// Config file that overrides the standard ones [env: LEASEHOLD_CONFIG]
    #[arg(long, global = true, value_name = "FILE", hide_short_help = true)]
    pub(crate) config: Option<PathBuf>,
    /// Where to log leasehold's own messages [default: stderr, or the journal if stderr goes there] [env:
    /// LEASEHOLD_LOG]
    #[arg(long, global = true, value_name = "stderr|journal|syslog|FILE", value_parser = LogTo::from_str, hide_short_help = true)]
    pub(crate) log: Option<LogTo>,
    /// Print JSON, one object per line [env: LEASEHOLD_JSON]
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// Color: auto, always or never; NO_COLOR and CLICOLOR_FORCE also apply
    #[arg(long, global = true, value_name = "WHEN", value_parser = Color::from_str, default_value = "auto", hide_default_value = true, hide_short_help = true)]
    pub(crate) color: Color,
    /// Errors only; -qq: nothing, exit code only
    #[arg(short, long, global = true, action = ArgAction::Count)]
    pub(crate) quiet: u8,
    /// Explain each step; -vv: log every store request
    #[arg(short, long, global = true, action = ArgAction::Count)]
    pub(crate) verbose: u8,
    /// Accept any name of 1 to 512 bytes without control characters
    #[arg(long, global = true, hide_short_help = true)]
    pub(crate) raw_name: bool,
}

#[derive(Debug, Clone, Default, Args)]
pub(crate) struct RunArgs {
    /// The lock name, such as report:daily
    pub(crate) name: OsString,
    /// The command to run, without a shell
    #[arg(last = true, required_unless_present = "shell", value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
    /// Run a /bin/sh command line instead of -- COMMAND
    #[arg(short = 'c', value_name = "SHELL LINE", conflicts_with = "command")]
    pub(crate) shell: Option<OsString>,
    #[command(flatten)]
    pub(crate) share: ShareArgs,
    /// Wait in the queue up to this long instead of skipping
    #[arg(short, long, help_heading = "If the lock is held", value_name = "DUR|forever", value_parser = Wait::from_str)]
    pub(crate) wait: Option<Wait>,
    /// Acquire in strict arrival order (FIFO)
    #[arg(long, help_heading = "If the lock is held")]
    pub(crate) fair: bool,
    /// skip: exit 0 [default] · fail: exit 75 · replace: stop the holder
    #[arg(long, help_heading = "If the lock is held", value_name = "skip|fail|replace", value_parser = OnBusy::from_str)]
    pub(crate) busy: Option<OnBusy>,
    /// Lease lifetime, and delay after a host crash [default: 30s]
    #[arg(long, help_heading = "Timing", value_name = "DUR", value_parser = some_ttl)]
    pub(crate) ttl: Option<Duration>,
    /// Stop the command after this long (exit 124); 0: never
    #[arg(long, help_heading = "Timing", value_name = "DUR", value_parser = parse_duration)]
    pub(crate) at_most: Option<Duration>,
    /// If the lease is lost: TERM, then KILL [default] · KILL at once · only warn
    #[arg(long, help_heading = "Failure handling", value_name = "stop|kill|ignore", hide_short_help = true, value_parser = OnLost::from_str)]
    pub(crate) on_lost: Option<OnLost>,
    /// Time between TERM and KILL, counted within the lease [default: 10s, at most a third of ttl]
    #[arg(long, help_heading = "Failure handling", value_name = "DUR", value_parser = parse_duration)]
    pub(crate) grace: Option<Duration>,
    /// Store down at startup: exit 69 [default] · exit 0 · run anyway
    #[arg(long, help_heading = "Failure handling", value_name = "fail|skip|run", value_parser = StoreDown::from_str)]
    pub(crate) store_down: Option<StoreDown>,
    /// If an enclosing `run` holds the same lock: reuse its lease [default] · exit 75
    #[arg(long, hide_short_help = true, help_heading = "Failure handling", value_name = "reuse|fail", value_parser = Nested::from_str)]
    pub(crate) nested: Option<Nested>,
    /// If the command leaves processes behind: keep the lock until they exit [default] · release it · kill
    /// them
    #[arg(long, help_heading = "Failure handling", value_name = "wait|release|kill", hide_short_help = true, value_parser = Descendants::from_str)]
    pub(crate) descendants: Option<Descendants>,
    /// A note shown by status and list
    #[arg(long, help_heading = "Output", value_name = "TEXT")]
    pub(crate) note: Option<String>,
    #[command(flatten)]
    pub(crate) options: OptionArgs,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct StatusArgs {
    /// The lock
    pub(crate) name: OsString,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct ConfigArgs {
    #[command(subcommand)]
    pub(crate) what: ConfigCommand,
}

#[derive(Debug, Clone, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Print each setting
    Show {
        /// Show the effective settings for this lock
        name: Option<OsString>,
        /// Also print each setting's origin
        #[arg(long)]
        origin: bool,
    },
}

#[derive(Debug, Clone, Args)]
pub(crate) struct ExplainArgs {
    /// A code such as LH0031, or a topic; omit it to list both
    #[arg(value_name = "CODE|TOPIC")]
    pub(crate) subject: Option<String>,
}

/// When to use color.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Color {
    Auto,
    Always,
    Never,
}

impl FromStr for Color {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        match text {
            "auto" => Ok(Self::Auto),
            "always" => Ok(Self::Always),
            "never" => Ok(Self::Never),
            _ => Err(ConfigError::new(format!("invalid value {text:?}"))
                .code(leasehold::Code::VALUE)
                .help("write auto, always or never")),
        }
    }
}

fn some_time(text: &str) -> Result<Duration, ConfigError> {
    match parse_duration(text)? {
        Duration::ZERO => Err(too_short("the timeout must be longer than 0", "write a duration such as 5s")),
        duration => Ok(duration),
    }
}

pub(crate) fn some_ttl(text: &str) -> Result<Duration, ConfigError> {
    let ttl = parse_duration(text)?;
    if ttl < crate::plan::LEAST_TTL {
        return Err(too_short("the TTL must be at least 1s", "write a duration such as 30s"));
    }
    Ok(ttl)
}

fn too_short(message: &str, help: &str) -> ConfigError {
    ConfigError::new(message).code(leasehold::Code::VALUE).help(help)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn every_flag_has_help_a_line_in_its_page_and_a_key_of_the_file() {
        let grammar = Cli::command();
        let pages = crate::man::pages();
        let run = grammar.find_subcommand("run").unwrap();
        let folder = tempfile::tempdir().unwrap();
        let accepted = |table: &str, key: &str| {
            let path = folder.path().join("config.toml");
            // No key accepts this type. The test only checks whether the key is known.
            std::fs::write(&path, format!("{table}{key} = [[1]]\n")).unwrap();
            let flags = leasehold::config::Overrides { config: Some(path), ..Default::default() };
            let error = leasehold::config::Config::load(flags).unwrap_err();
            !error.message.contains("unknown field")
        };
        // Flags that apply to a single invocation have no config key.
        let of_one_call = [
            "config", "json", "color", "quiet", "verbose", "raw-name", "help", "version", "nested", "report",
            "dry-run", "c",
        ];
        for (table, command) in [("", &grammar), ("[run]\n", run)] {
            for flag in command.get_arguments().filter(|flag| !flag.is_positional()) {
                let name = flag.get_long().unwrap_or("c");
                assert!(
                    flag.get_help().is_some_and(|help| help.to_string().len() > 10),
                    "--{name} has no help"
                );
                if !of_one_call.contains(&name) {
                    // `log` is a `[run]` key, because interactive commands should always print to the
                    // terminal.
                    let table = if name == "log" { "[run]\n" } else { table };
                    assert!(accepted(table, &name.replace('-', "_")), "--{name} has no key in the file");
                }
            }
        }
        assert!(!accepted("[run]\n", "nothing"), "the test must be able to fail");
        for command in grammar.get_subcommands().filter(|command| !command.is_hide_set()) {
            let page = format!("leasehold-{}.1", command.get_name());
            let (_, text) = pages.iter().find(|(name, _)| *name == page).expect("a page for each command");
            for flag in command.get_arguments().filter_map(clap::Arg::get_long) {
                let in_roff = format!("\\-\\-{}", flag.replace('-', "\\-"));
                assert!(text.contains(&in_roff), "--{flag} is not in {page}");
            }
        }
        for command in grammar.get_subcommands() {
            let silent = command.get_arguments().find(|argument| argument.get_help().is_none());
            assert_eq!(silent.map(clap::Arg::get_id), None, "{} has no help", command.get_name());
        }
    }

    #[test]
    fn the_grammar_is_sound() {
        Cli::command().debug_assert();
    }
}
