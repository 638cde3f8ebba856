//! The root command-line parser and the list of subcommands.

use clap::{Parser, Subcommand};

use crate::cli::completions::{COMPLETIONS_HELP, CompletionsArgs, LockNamesArgs};
use crate::cli::man::{MAN_HELP, ManArgs};
use crate::commands::acquire::keeper::KeeperArgs;
use crate::commands::acquire::{ACQUIRE_HELP, AcquireArgs, TRY_HELP, TryArgs};
use crate::commands::bench::{BENCH_HELP, BenchArgs};
use crate::commands::break_lease::{BREAK_HELP, BreakArgs};
use crate::commands::check::{CHECK_HELP, CheckArgs};
use crate::commands::config::ConfigArgs;
use crate::commands::cron::{CRON_HELP, CronArgs, reboot};
use crate::commands::doctor::{DOCTOR_HELP, DoctorArgs};
use crate::commands::explain::ExplainArgs;
use crate::commands::forget::{FORGET_HELP, ForgetArgs};
use crate::commands::history::{HISTORY_HELP, HistoryArgs};
use crate::commands::init::{INIT_HELP, InitArgs};
use crate::commands::jobs::{JOBS_HELP, JobsArgs};
use crate::commands::lead::args::{LEAD_HELP, LeadArgs};
use crate::commands::list::{LIST_HELP, ListArgs};
use crate::commands::pause::{PAUSE_HELP, PauseArgs};
use crate::commands::prune::{PRUNE_HELP, PruneArgs};
use crate::commands::release::{RELEASE_HELP, ReleaseArgs};
use crate::commands::renew::{RENEW_HELP, RenewArgs};
use crate::commands::resume::ResumeArgs;
use crate::commands::run::RUN_HELP;
use crate::commands::status::{STATUS_HELP, StatusArgs};
use crate::commands::torture::{TORTURE_HELP, TortureArgs};
use crate::commands::trigger::{TRIGGER_HELP, TriggerArgs};
use crate::commands::watch::{WATCH_HELP, WatchArgs};
use crate::context::global::Global;
use crate::runner::args::RunArgs;

const MAIN_EXAMPLES: &str = "\
Examples:
  leasehold run report --once daily -- ./report.sh   once a day, on any one server
  leasehold explain                                  list help topics and error codes";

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
    #[command(after_help = RUN_HELP)]
    Run(Box<RunArgs>),
    /// Run the jobs of a crontab, each firing on one host
    #[command(
        override_usage = "leasehold cron [OPTIONS] --name <APP> <FILE>\n       leasehold cron [OPTIONS] --check <FILE>"
    )]
    #[command(after_help = CRON_HELP)]
    Cron(CronArgs),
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
    Renew(RenewArgs),
    /// Release a lease
    #[command(after_help = RELEASE_HELP)]
    Release(ReleaseArgs),
    /// List locks, one per line
    #[command(visible_aliases = ["ls", "ps"], after_help = LIST_HELP)]
    List(ListArgs),
    /// Inspect one lock
    #[command(after_help = STATUS_HELP)]
    Status(StatusArgs),
    /// Show a lock's past runs: host, start, duration and outcome
    #[command(after_help = HISTORY_HELP)]
    History(HistoryArgs),
    /// List jobs: last success, next due time and state
    #[command(after_help = JOBS_HELP, disable_help_subcommand = true)]
    Jobs(JobsArgs),
    /// Print lock events as they happen, or wait for a condition
    #[command(after_help = WATCH_HELP)]
    Watch(WatchArgs),
    /// Show a live, full-screen view of locks
    #[cfg(feature = "top")]
    #[command(after_help = crate::commands::top::TOP_HELP)]
    Top(crate::commands::top::TopArgs),
    /// Serve locks over HTTP, with metrics and a dashboard
    #[cfg(feature = "serve")]
    #[command(after_help = crate::commands::serve::SERVE_HELP)]
    Serve(crate::commands::serve::ServeArgs),
    /// Break another holder's lease (asks first)
    #[command(after_help = BREAK_HELP)]
    Break(BreakArgs),
    /// The background renewer of --while-pid (internal)
    #[command(hide = true)]
    Keeper(KeeperArgs),
    /// The supervisor of a crontab's @reboot line (internal)
    #[command(hide = true, name = reboot::supervisor::SUBCOMMAND)]
    RebootLine(reboot::supervisor::RebootArgs),
    /// Block new runs for a while, such as for maintenance
    #[command(after_help = PAUSE_HELP)]
    Pause(PauseArgs),
    /// End a pause
    Resume(ResumeArgs),
    /// Have a scheduler run a job now
    #[command(after_help = TRIGGER_HELP)]
    Trigger(TriggerArgs),
    /// Let a job run again for a period or key
    #[command(after_help = FORGET_HELP)]
    Forget(ForgetArgs),
    /// Remove expired data and old history
    #[command(after_help = PRUNE_HELP)]
    Prune(PruneArgs),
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

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn every_flag_has_help_a_man_entry_and_a_config_key() {
        let parser = Cli::command();
        let pages = crate::cli::man::pages();
        let run = parser.find_subcommand("run").unwrap();
        let directory = tempfile::tempdir().unwrap();
        let accepted = |table: &str, key: &str| {
            let path = directory.path().join("config.toml");
            // No key accepts this type. The test only checks whether the key is known.
            std::fs::write(&path, format!("{table}{key} = [[1]]\n")).unwrap();
            let flags = leasehold::config::Overrides { config: Some(path), ..Default::default() };
            let error = leasehold::config::Config::load(flags).unwrap_err();
            !error.message.contains("unknown field")
        };
        // Flags that apply to a single invocation have no config key.
        let per_invocation = [
            "config",
            "json",
            "color",
            "quiet",
            "verbose",
            "raw-name",
            "help",
            "version",
            "nested",
            "required",
            "report",
            "dry-run",
            "c",
            "overlap",
            "keep-output",
        ];
        for (table, command) in [("", &parser), ("[run]\n", run)] {
            for flag in command.get_arguments().filter(|flag| !flag.is_positional()) {
                let name = flag.get_long().unwrap_or("c");
                assert!(
                    flag.get_help().is_some_and(|help| help.to_string().len() > 10),
                    "--{name} has no help"
                );
                if !per_invocation.contains(&name) {
                    // `log` is a `[run]` key, because interactive commands should always print to the
                    // terminal.
                    let table = if name == "log" { "[run]\n" } else { table };
                    assert!(accepted(table, &name.replace('-', "_")), "--{name} has no key in the file");
                }
            }
        }
        assert!(!accepted("[run]\n", "nothing"), "the test must be able to fail");
        for command in parser.get_subcommands().filter(|command| !command.is_hide_set()) {
            let page = format!("leasehold-{}.1", command.get_name());
            let (_, text) = pages.iter().find(|(name, _)| *name == page).expect("a page for each command");
            for flag in command.get_arguments().filter_map(clap::Arg::get_long) {
                let in_roff = format!("\\-\\-{}", flag.replace('-', "\\-"));
                assert!(text.contains(&in_roff), "--{flag} is not in {page}");
            }
        }
        for command in parser.get_subcommands() {
            let undocumented = command.get_arguments().find(|argument| argument.get_help().is_none());
            assert_eq!(undocumented.map(clap::Arg::get_id), None, "{} has no help", command.get_name());
        }
    }

    #[test]
    fn parser_definition_is_valid() {
        Cli::command().debug_assert();
    }
}
