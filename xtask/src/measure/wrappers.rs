//! `measure wrappers`: runs the same scripts under `leasehold run` and under other lock wrappers.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use super::wrapper_cases::{CASES, Verdict};
use crate::Result;
use crate::job::{Job, leasehold_env_vars};
use crate::servers::{Requirement, Server, Tools};

/// Startup timeout for etcd.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(20);

/// A program that holds a lock while a command runs.
struct Wrapper {
    name: &'static str,
    /// Required programs.
    requires: &'static [Requirement],
    /// Waits for the lock; the command follows.
    hold: &'static str,
    /// Gives up if the lock is held, immediately or after one second.
    attempt: &'static str,
    /// Like `hold`, with the wrapper's own one-second command timeout, if it has one.
    limited: Option<&'static str>,
    /// A note to show with the verdicts.
    note: &'static str,
}

const FLOCK: &[Requirement] = &[Requirement { tool: "flock", package: "util-linux", purpose: "is compared" }];

const WRAPPERS: &[Wrapper] = &[
    Wrapper {
        name: "flock",
        requires: FLOCK,
        hold: "flock lock",
        attempt: "flock -n lock",
        limited: None,
        note: "By design, the command and its children inherit the locked file, and the kernel keeps the lock \
               while any of them lives. It is limited to one host, prints nothing and forwards no signals.",
    },
    Wrapper {
        name: "flock -o",
        requires: FLOCK,
        hold: "flock -o lock",
        attempt: "flock -n -o lock",
        limited: None,
        note: "By design, the command does not inherit the lock, so a background child cannot keep it. The \
               lock is released when the wrapper exits.",
    },
    Wrapper {
        name: "lckdo",
        requires: &[Requirement { tool: "lckdo", package: "moreutils", purpose: "is compared" }],
        hold: "lckdo -w lock",
        attempt: "lckdo lock",
        limited: None,
        note: "Default options. With `-e` it execs the command, like setlock.",
    },
    Wrapper {
        name: "setlock",
        requires: &[Requirement { tool: "setlock", package: "daemontools", purpose: "is compared" }],
        hold: "setlock lock",
        attempt: "setlock -n lock",
        limited: None,
        note: "By design, it execs the command, which then holds the lock and receives signals \
               directly.",
    },
    Wrapper {
        name: "runlock",
        requires: &[Requirement { tool: "runlock", package: "cronutils", purpose: "is compared" }],
        hold: "runlock -t 10 -f lock",
        attempt: "runlock -d -t 1 -f lock",
        limited: None,
        note: "Made for cron, so it logs to syslog. Its companion `runalarm` provides the timeout.",
    },
    Wrapper {
        name: "etcdctl lock",
        requires: &[
            Requirement { tool: "etcdctl", package: "etcd-client", purpose: "is compared" },
            Requirement { tool: "etcd", package: "etcd-server", purpose: "serves etcdctl" },
        ],
        hold: "etcdctl --endpoints=$ETCD lock --ttl=2 -- name",
        attempt: "timeout 1 etcdctl --endpoints=$ETCD lock --ttl=2 -- name",
        limited: None,
        note: "The only other wrapper that locks across hosts. It has no non-blocking mode, so \
               the contender is killed after 1 s. By design, the lock expires with its session, and the \
               resource must check the revision.",
    },
    Wrapper {
        name: "leasehold run",
        requires: &[],
        hold: "\"$LEASEHOLD\" run name --store \"sqlite:$PWD/x.db\" --ttl 2s --wait 10s --",
        attempt: "\"$LEASEHOLD\" run name --store \"sqlite:$PWD/x.db\" --ttl 2s --busy fail --",
        limited: Some(
            "\"$LEASEHOLD\" run name --store \"sqlite:$PWD/x.db\" --ttl 2s --wait 10s --at-most 1s --",
        ),
        note: "On SQLite, which locks on one host.",
    },
];

impl Wrapper {
    fn is_leasehold(&self) -> bool {
        self.requires.is_empty()
    }

    /// Returns the shell functions that the scripts call.
    fn functions(&self) -> String {
        let limited = self.limited.unwrap_or(self.hold);
        format!(
            "hold() {{ exec {} \"$@\"; }}\nattempt() {{ {} \"$@\"; }}\nlimited() {{ exec {limited} \"$@\"; }}",
            self.hold, self.attempt
        )
    }
}

pub(super) fn run(job: &mut Job) -> Result<bool> {
    let program = job.build_release("leasehold-cli", "leasehold")?;
    let (available, columns) = run_cases(job, &program, |_| true)?;
    for line in table(&available, &columns) {
        job.log(&line)?;
    }
    let leasehold =
        available.iter().position(|wrapper| wrapper.is_leasehold()).and_then(|index| columns.get(index));
    let leasehold = leasehold.ok_or("leasehold was not run")?;
    Ok(leasehold.iter().all(|verdict| verdict.status == "pass"))
}

/// Returns the verdict of one case under one wrapper.
pub(crate) fn verdict(job: &mut Job, wrapper: &str, case: usize) -> Result<Verdict> {
    let program = job.build_test_program("leasehold")?;
    let (_, columns) = run_cases(job, &program, |candidate| candidate.name == wrapper)?;
    let verdict = columns.into_iter().next().and_then(|column| column.into_iter().nth(case));
    verdict.ok_or_else(|| format!("{wrapper} was not run").into())
}

/// The requested wrappers that are available, and their verdicts.
type Results = (Vec<&'static Wrapper>, Vec<Vec<Verdict>>);

fn run_cases(job: &mut Job, program: &Path, wanted: impl Fn(&Wrapper) -> bool) -> Result<Results> {
    let dir = tempfile::tempdir()?;
    let target = job.workspace.target_directory.clone();
    let mut available = Vec::new();
    let mut path = std::env::var_os("PATH").unwrap_or_default();
    for wrapper in WRAPPERS.iter().filter(|wrapper| wanted(wrapper)) {
        let tools = Tools::provide_only(wrapper.requires, &target);
        for note in tools.notes() {
            job.log(&format!("note       {note}"))?;
        }
        for requirement in wrapper.requires {
            job.log(&format!(
                "version    {}: {} {}",
                requirement.tool,
                requirement.package,
                version(requirement.package)
            ))?;
        }
        if tools.missing().is_empty() {
            available.push(wrapper);
        }
        for missing in tools.missing() {
            job.log(&format!("skipped    {}: {missing}", wrapper.name))?;
        }
        if let Some(unpacked) = tools.bin_dir()
            && std::env::split_paths(&path).all(|dir| dir != unpacked)
        {
            let dirs = std::env::split_paths(&path).chain([unpacked.to_owned()]);
            path = std::env::join_paths(dirs.collect::<Vec<_>>())?;
        }
    }
    let needs_etcd = available.iter().any(|wrapper| wrapper.hold.starts_with("etcdctl"));
    let etcd = if needs_etcd { Some(etcd(dir.path(), &path)?) } else { None };
    let port = etcd.as_ref().map(Server::port);
    let program = program.to_owned();
    let runner = CaseRunner {
        dir: dir.path().to_owned(),
        shell: Box::new(move || {
            let mut shell = Command::new("sh");
            leasehold_env_vars().for_each(|name| _ = shell.env_remove(name));
            shell.env("PATH", &path).env("LEASEHOLD", &program).env("ETCDCTL_API", "3");
            if let Some(port) = port {
                shell.env("ETCD", format!("127.0.0.1:{port}"));
            }
            shell
        }),
    };
    let columns = runner.columns(&available)?;
    if let Some(mut etcd) = etcd {
        etcd.stop()?;
    }
    Ok((available, columns))
}

/// Returns the installed version of a Debian package.
fn version(package: &str) -> String {
    let mut query = Command::new("dpkg-query");
    let output = query.args(["--show", "--showformat", "${Version}", package]).output();
    let found = output.ok().filter(|output| output.status.success());
    found.map_or_else(
        || "(unknown version)".to_owned(),
        |output| String::from_utf8_lossy(&output.stdout).into_owned(),
    )
}

/// Starts a private etcd that is tuned to detect dead clients quickly.
fn etcd(dir: &Path, path: &OsStr) -> Result<Server> {
    let url = |port| format!("http://127.0.0.1:{port}");
    let command = |port, dir: &Path| {
        let mut etcd = Command::new("etcd");
        etcd.env("PATH", path);
        etcd.args(["--heartbeat-interval", "50", "--election-timeout", "500", "--data-dir"]);
        etcd.arg(dir.join("data"));
        etcd.args(["--listen-client-urls", &url(port), "--advertise-client-urls", &url(port)]);
        // There are no peers, so let the OS choose the port.
        etcd.args(["--listen-peer-urls", "http://127.0.0.1:0"]);
        etcd
    };
    let ready = |server: &Server| {
        let endpoint = format!("--endpoints=127.0.0.1:{}", server.port());
        let mut health = Command::new("etcdctl");
        health.env("PATH", path).env("ETCDCTL_API", "3").args([&endpoint, "endpoint", "health"]);
        health.stdout(Stdio::null()).stderr(Stdio::null());
        health.status().is_ok_and(|status| status.success())
    };
    Server::start("etcd", dir, command, ready, STARTUP_TIMEOUT)
}

/// Where the scripts run, and with what settings.
struct CaseRunner {
    dir: PathBuf,
    shell: Box<dyn Fn() -> Command + Sync>,
}

impl CaseRunner {
    /// Returns each wrapper's verdicts. Wrappers run in parallel, and each runs its cases sequentially.
    fn columns(&self, wrappers: &[&Wrapper]) -> Result<Vec<Vec<Verdict>>> {
        let column = |position: usize, wrapper: &Wrapper| {
            let cases = CASES.iter().enumerate().map(|(number, case)| {
                let dir = self.dir.join(format!("{position}-{number}"));
                let mut shell = (self.shell)();
                shell.env("XDG_STATE_HOME", &dir).env("XDG_CONFIG_HOME", &dir);
                // etcd locks are not scoped to a directory, so each case needs its own lock name.
                let functions = wrapper.functions().replace("name", &format!("case{number}"));
                case.run(&functions, shell, &dir).map_err(|error| error.to_string())
            });
            cases.collect::<std::result::Result<Vec<_>, String>>()
        };
        std::thread::scope(|scope| {
            let column = &column;
            let indexed = wrappers.iter().enumerate();
            let threads: Vec<_> =
                indexed.map(|(position, wrapper)| scope.spawn(move || column(position, wrapper))).collect();
            let results = threads.into_iter().map(|thread| match thread.join() {
                Ok(verdicts) => Ok(verdicts?),
                Err(_) => Err("a wrapper's thread panicked".into()),
            });
            results.collect()
        })
    }
}

/// Formats the verdicts as a Markdown table, followed by the observations.
fn table(wrappers: &[&Wrapper], columns: &[Vec<Verdict>]) -> Vec<String> {
    let names: Vec<String> = wrappers.iter().map(|wrapper| format!("`{}`", wrapper.name)).collect();
    let mut lines = vec![
        String::new(),
        format!("| | case | {} |", names.join(" | ")),
        format!("|---|---|{}", "---|".repeat(names.len())),
    ];
    for (index, case) in CASES.iter().enumerate() {
        let statuses: Vec<&str> =
            columns.iter().filter_map(|column| column.get(index)).map(|verdict| verdict.status).collect();
        lines.push(format!("| {} | {} | {} |", index + 1, case.description, statuses.join(" | ")));
    }
    lines.push(String::new());
    for (wrapper, column) in wrappers.iter().zip(columns) {
        let detail =
            column.iter().enumerate().map(|(index, verdict)| format!("{} {}", index + 1, verdict.detail));
        let detail = detail.collect::<Vec<_>>().join("; ");
        lines.push(format!("- `{}`: {detail}. {}", wrapper.name, wrapper.note));
    }
    lines.push(String::new());
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_includes_leasehold_and_every_case() {
        let wrappers: Vec<&Wrapper> = WRAPPERS.iter().collect();
        assert_eq!(wrappers.iter().filter(|wrapper| wrapper.is_leasehold()).count(), 1);
        let columns: Vec<Vec<Verdict>> = wrappers
            .iter()
            .map(|_| CASES.iter().map(|_| Verdict { status: "pass", detail: "it".to_owned() }).collect())
            .collect();
        let lines = table(&wrappers, &columns);
        assert_eq!(lines.iter().filter(|line| line.ends_with("| pass |")).count(), CASES.len());
        assert_eq!(lines.iter().filter(|line| line.starts_with("- `")).count(), wrappers.len());
    }
}
