//! `measure overhead`: the cost that `leasehold run` adds to a command. This half measures time.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use super::idle;
use super::samples::{Samples, format_millis};
use crate::Result;
use crate::job::{Job, leasehold_env_vars};
use crate::servers::{Requirement, Server, Tools};
use crate::stopwatch::Stopwatch;

/// Number of runs with and without `leasehold run`.
const RUNS: usize = 200;
/// Unmeasured runs that create the database and warm the caches.
const WARM_UP_RUNS: usize = 10;
/// What `leasehold run` may add to the time of a command.
const MAX_OVERHEAD: Duration = Duration::from_millis(8);
/// Additional round trips allowed for a networked store: acquire and release.
const ROUND_TRIPS: u32 = 2;
const REDIS: Requirement =
    Requirement { tool: "redis-server", package: "redis-server", purpose: "is the networked store" };
/// Startup timeout for Redis.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) fn run(job: &mut Job) -> Result<bool> {
    let dir = tempfile::tempdir()?;
    let program = job.build_release("leasehold-cli", "leasehold")?;
    let bench = Bench { program, dir: dir.path().to_owned(), store: sqlite_url(dir.path(), "x.db") };
    let size = fs::metadata(&bench.program)?.len();
    job.log(&format!("program    {:.1} MiB", size as f64 / f64::from(1 << 20)))?;
    job.log("")?;
    job.log("on SQLite")?;
    let sqlite_passed = measure(job, &bench, MAX_OVERHEAD)?;
    job.log("")?;
    let redis_passed = measure_on_redis(job, &bench)?;
    job.log("")?;
    let idle_passed = idle::run(job, &bench)?;
    Ok(sqlite_passed && redis_passed && idle_passed)
}

fn sqlite_url(dir: &Path, file: &str) -> String {
    format!("sqlite:{}", dir.join(file).display())
}

/// The binary, directory and store under measurement.
pub(super) struct Bench {
    pub(super) program: PathBuf,
    pub(super) dir: PathBuf,
    /// The URL of the store.
    pub(super) store: String,
}

impl Bench {
    /// Returns a copy that uses another SQLite file.
    pub(super) fn with_sqlite_file(&self, file: &str) -> Self {
        self.with_store(sqlite_url(&self.dir, file))
    }

    fn with_store(&self, store: String) -> Self {
        Self { program: self.program.clone(), dir: self.dir.clone(), store }
    }

    /// Returns a `leasehold` command with these arguments and the benchmark's store.
    pub(super) fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(args);
        self.isolate(&mut command);
        command.env("LEASEHOLD_STORE", &self.store);
        command
    }

    /// `leasehold run NAME FLAGS -- command`.
    pub(super) fn run_command(&self, name: &str, flags: &[&str], command: &[&str]) -> Command {
        let args: Vec<&str> =
            ["run", name].iter().chain(flags).chain(&["--"]).chain(command).copied().collect();
        self.command(&args)
    }

    fn baseline(&self) -> Command {
        let mut baseline = Command::new("true");
        self.isolate(&mut baseline);
        baseline
    }

    /// Isolates a command from the user's settings and terminal.
    fn isolate(&self, command: &mut Command) {
        leasehold_env_vars().for_each(|name| _ = command.env_remove(name));
        command.env("XDG_STATE_HOME", &self.dir).env("XDG_CONFIG_HOME", &self.dir);
        command.current_dir(&self.dir);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    }
}

fn time_command(mut command: Command) -> Result<Duration> {
    let stopwatch = Stopwatch::start();
    let output = command.output()?;
    let elapsed = stopwatch.elapsed();
    if output.status.success() {
        return Ok(elapsed);
    }
    Err(format!("{command:?}: {}: {}", output.status, String::from_utf8_lossy(&output.stderr)).into())
}

/// Measures the overhead with a local Redis, where each request costs a round trip.
fn measure_on_redis(job: &mut Job, bench: &Bench) -> Result<bool> {
    let Some(mut server) = start_redis(job, &bench.dir)? else { return Ok(false) };
    let latency = ping_latency(server.port(), RUNS)?;
    job.log(&format!("on Redis, where a round trip takes {} ms", format_millis(latency.median())))?;
    let bench = bench.with_store(format!("redis://127.0.0.1:{}", server.port()));
    let redis_passed = measure(job, &bench, MAX_OVERHEAD + latency.median() * ROUND_TRIPS)?;
    server.stop()?;
    Ok(redis_passed)
}

/// Starts a Redis that keeps nothing on disk. Logs a skip and returns `None` if it is not available.
pub(super) fn start_redis(job: &mut Job, dir: &Path) -> Result<Option<Server>> {
    let tools = Tools::provide_only(&[REDIS], &job.workspace.target_directory);
    if let Some(missing) = tools.missing().first() {
        job.log(&format!("skipped    Redis: {missing}"))?;
        return Ok(None);
    }
    let mut redis = Command::new(REDIS.tool);
    tools.add_to_path(&mut redis)?;
    redis.args(["--bind", "127.0.0.1", "--save", "", "--appendonly", "no"]);
    let command = |port: u16, _: &Path| {
        redis.args(["--port", &port.to_string()]);
        redis
    };
    let is_ready = |server: &Server| ping_latency(server.port(), 1).is_ok();
    Ok(Some(Server::start("redis", dir, command, is_ready, STARTUP_TIMEOUT)?))
}

/// Measures `PING` latency on an established connection.
fn ping_latency(port: u16, count: usize) -> Result<Samples> {
    const PING: &[u8] = b"PING\r\n";
    const PONG: &[u8] = b"+PONG\r\n";
    let mut redis = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    redis.set_nodelay(true)?;
    redis.set_read_timeout(Some(STARTUP_TIMEOUT))?;
    let mut samples = Samples::default();
    for _ in 0..count {
        let stopwatch = Stopwatch::start();
        redis.write_all(PING)?;
        let mut reply = [0; PONG.len()];
        redis.read_exact(&mut reply)?;
        if reply != PONG {
            return Err("Redis is not ready".into());
        }
        samples.add(stopwatch.elapsed());
    }
    Ok(samples)
}

fn measure(job: &mut Job, bench: &Bench, limit: Duration) -> Result<bool> {
    let time_wrapped = || time_command(bench.run_command("overhead", &[], &["true"]));
    let time_baseline = || time_command(bench.baseline());
    for _ in 0..WARM_UP_RUNS {
        time_wrapped()?;
        time_baseline()?;
    }
    let mut wrapped = Samples::default();
    let mut unwrapped = Samples::default();
    let stopwatch = Stopwatch::start();
    let needs_more = |runs: usize| match job.seconds {
        Some(seconds) => stopwatch.elapsed() < Duration::from_secs(seconds),
        None => runs < RUNS,
    };
    // Interleave the two and alternate their order, so that background load affects both equally.
    while needs_more(wrapped.len()) {
        if (wrapped.len() as u64 + job.seed).is_multiple_of(2) {
            wrapped.add(time_wrapped()?);
            unwrapped.add(time_baseline()?);
        } else {
            unwrapped.add(time_baseline()?);
            wrapped.add(time_wrapped()?);
        }
    }
    let added = wrapped.median().saturating_sub(unwrapped.median());
    let ratio = wrapped.median().as_secs_f64() / unwrapped.median().as_secs_f64().max(f64::MIN_POSITIVE);
    job.log(&format!("runs       {} of each", wrapped.len()))?;
    job.log(&format!("leasehold run x -- true    {wrapped}"))?;
    job.log(&format!("true                       {unwrapped}"))?;
    job.log(&format!(
        "added      {} ms at the median ({ratio:.1} times the baseline; limit {} ms)",
        format_millis(added),
        format_millis(limit)
    ))?;
    Ok(added <= limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_command_is_not_a_sample() {
        assert!(time_command(Command::new("true")).is_ok());
        assert!(time_command(Command::new("false")).is_err());
    }
}
