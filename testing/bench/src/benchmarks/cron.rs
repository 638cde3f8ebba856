//! What `leasehold cron` costs with 1,000 jobs, on a PostgreSQL with its default limit of connections.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use leasehold::Clock;
use leasehold_harness::BoxError;
use leasehold_harness::servers::postgres;

use super::Rows;
use crate::durable;
use crate::metrics::format_number;
use crate::report::Row;
use crate::runner::Budget;
use crate::usage::scheduled;

const JOBS: usize = 1000;
const MINUTE: Duration = Duration::from_secs(60);
/// The time in which the jobs are registered.
const STARTUP: Duration = Duration::from_secs(20);
const MAX_BURST: Duration = Duration::from_secs(600);

/// A scheduler, which is killed when this is dropped.
struct Scheduler(Child);

impl Scheduler {
    fn start(directory: &Path, url: &str) -> Result<Self, BoxError> {
        let mut command = Command::new(std::env::current_exe()?.with_file_name("leasehold"));
        // The user's own settings must not apply.
        command.env_clear().env("LEASEHOLD_STORE", url).current_dir(directory).stdin(Stdio::null());
        Ok(Self(command.args(["cron", "crontab"]).spawn()?))
    }

    fn resident_megabytes(&self) -> Result<f64, BoxError> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.0.id()))?;
        let kilobytes =
            status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.trim().strip_suffix(" kB"));
        Ok(kilobytes.ok_or("the scheduler has exited")?.parse::<f64>()? / 1024.0)
    }
}

impl Drop for Scheduler {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// Both copies idle for a minute, and then all jobs fire together.
pub(super) fn hourly_jobs(_budget: Budget) -> Rows {
    let server = durable::default_postgres()?;
    let directory = tempfile::tempdir()?;
    let clock = Clock::system();
    let now = || Duration::from_micros(clock.wall_micros());
    let firing = Duration::from_secs((now() + STARTUP + MINUTE).as_secs() + 2);
    let schedule = format!("{} {} * * * *", firing.as_secs() % 60, firing.as_secs() / 60 % 60);
    let mut table = "CRON_TZ=UTC\n".to_owned();
    for job in 0..JOBS {
        writeln!(table, "{schedule} leasehold run job:{job} -c 'echo $LEASE_NAME >> done'")?;
    }
    std::fs::write(directory.path().join("crontab"), table)?;
    let start = || Scheduler::start(directory.path(), &postgres::url(&server));
    let copies = [start()?, start()?];

    sleep(STARTUP);
    let (before, _) = scheduled(copies[0].0.id())?;
    sleep(MINUTE);
    let (after, _) = scheduled(copies[0].0.id())?;
    let percent = (after - before) / MINUTE.as_secs_f64() / 10_000.0;
    let megabytes = copies[0].resident_megabytes()?;

    let done = || std::fs::read_to_string(directory.path().join("done")).unwrap_or_default();
    while done().lines().count() < JOBS && now() < firing + MAX_BURST {
        sleep(Duration::from_millis(100));
    }
    let took = now().saturating_sub(firing);
    // A repeated run would come now.
    sleep(STARTUP);
    let done = done();
    let runs = done.lines().count();
    let jobs = done.lines().collect::<BTreeSet<_>>().len();
    if runs != JOBS || jobs != JOBS {
        return Err(format!("{jobs} of {JOBS} jobs have run, {runs} times in all").into());
    }
    let [percent, megabytes, after_burst, seconds] =
        [percent, megabytes, copies[0].resident_megabytes()?, took.as_secs_f64()].map(format_number);
    Ok(vec![
        Row::single(
            "`leasehold cron`, idle with 1,000 hourly jobs",
            format!("{percent}% of a core; {megabytes} MB, and {after_burst} MB after they have run"),
        ),
        Row::single(
            "Two copies run those jobs at once, on PostgreSQL with 100 connections",
            format!("each succeeded once, within {seconds} s"),
        ),
    ])
}
