//! Five hosts start the tutorial's crontab line together, and the job runs exactly once.

use std::time::Duration;

use leasehold_testbed::faults::proxy::Mode;
use leasehold_testbed::wait;

use crate::backend::{Backend, Store};
use crate::fixture::{binary, noon_zone};
use crate::runner::Case;
use crate::sandbox::{Running, Sandbox};

sweep!(5 at once);

const TUTORIAL: &str = include_str!("../../../../docs/tutorial.md");
const SCRIPT: &str = "/opt/app/report.sh";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Job {
    /// It ends at once, so the other hosts race with its marker.
    Short,
    /// It runs while the other hosts stand by.
    Long,
    /// As `Long`, and the store is down for 3 s as it ends.
    EndsInOutage,
}

fn cases(backend: &Backend) -> Vec<Case> {
    let mut cases = Vec::new();
    let round_trips: &[u64] = if backend.store == Store::Sqlite { &[0] } else { &[0, 400] };
    for &round_trip in round_trips {
        for job in [Job::Short, Job::Long, Job::EndsInOutage] {
            cases.push(Case::new(format!("{job:?} job, {round_trip} ms round trip"), move |sandbox| {
                runs_once(sandbox, job, Duration::from_millis(round_trip));
            }));
        }
    }
    cases
}

/// Starts the line as cron does: through `sh`, with the crontab's variables.
fn start_host(sandbox: &Sandbox, host: usize) -> Running<'_> {
    let mut crontab = TUTORIAL.lines().skip_while(|line| !line.starts_with("LEASEHOLD_STORE="));
    assert!(crontab.next().is_some(), "the tutorial's crontab names no store");
    let scope = crontab.next().unwrap().strip_prefix("LEASEHOLD_SCOPE=").unwrap();
    let line = crontab.find_map(|line| line.strip_prefix("0 2 * * *")).unwrap();
    assert!(line.contains(SCRIPT), "{line}");

    let home = sandbox.path(&format!("host{host}"));
    std::fs::create_dir(&home).unwrap();
    std::os::unix::fs::symlink(binary(), home.join("leasehold")).unwrap();
    let mut command = sandbox.command("sh");
    command
        .args(["-c", &line.replace(SCRIPT, &format!("sh job host{host}"))])
        .env("PATH", format!("{}:{}", home.display(), crate::tools::path().display()))
        .env("HOME", &home)
        .env("TZ", noon_zone())
        .env("LEASEHOLD_NAMESPACE", &sandbox.name);
    if sandbox.store != Store::Sqlite {
        command.env("LEASEHOLD_SCOPE", scope);
    }
    sandbox.start(&mut command)
}

fn runs_once(sandbox: &Sandbox, job: Job, round_trip: Duration) {
    let link = Mode::Delay(round_trip / 2);
    sandbox.set_links(link);
    if job == Job::Short {
        sandbox.stop("all");
    }
    let mut hosts: Vec<_> = (0..5).map(|host| start_host(sandbox, host)).collect();
    wait::until("a host starts the job", || sandbox.logged("start") > 0);
    if job != Job::Short {
        // A standby is not in the queue, so nothing shows when it has found the lock held.
        std::thread::sleep(Duration::from_secs(3));
        assert!(hosts.iter_mut().all(|host| host.process.is_running()), "a host does not stand by");
    }
    if job == Job::EndsInOutage {
        sandbox.outage(|| {
            sandbox.stop("all");
            wait::until("the job ends", || sandbox.logged("end") == sandbox.logged("start"));
            std::thread::sleep(Duration::from_secs(3));
        });
        sandbox.set_links(link);
    }
    sandbox.stop("all");
    for host in hosts {
        let stderr = host.exits(0).stderr;
        assert!(!stderr.contains("may run again") && !stderr.contains("may remain"), "a false warning");
    }
    assert_eq!((sandbox.logged("start"), sandbox.logged("end")), (1, 1), "starts and ends of the job");

    let namespace = format!("--namespace {}", sandbox.name);
    let status = sandbox.json(&format!("status report:daily {namespace}")).remove(0);
    assert_eq!(status["state"], "free", "a held lock would hide a missing marker: {status}");
    start_host(sandbox, 5).exits(0);
    assert_eq!(sandbox.logged("start"), 1, "a late host ran the job again");
    let runs = sandbox.json(&format!("history report:daily {namespace}"));
    assert_eq!(runs.iter().filter(|run| run["outcome"] == "ok").count(), 1, "{runs:?}");
}
