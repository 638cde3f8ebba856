//! `prove overhead`: the cost that `leasehold run` adds to a command. This half measures time.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use super::samples::{Samples, milliseconds};
use super::{Proof, idle, own_settings};
use crate::Result;
use crate::servers::{Need, Server, Tools};
use crate::stopwatch::Stopwatch;

/// Number of runs with and without `leasehold run`.
const RUNS: usize = 200;
/// Unmeasured runs that create the database and warm the caches.
const WARM_UP: usize = 10;
/// What `leasehold run` may add to the time of a command.
const MOST_TIME: Duration = Duration::from_millis(8);
/// Additional round trips allowed for a networked store: acquire and release.
const ROUND_TRIPS: u32 = 2;
const REDIS: Need = Need { tool: "redis-server", package: "redis-server", uses: "is a store on a server" };
/// Startup timeout for Redis.
const READY_WITHIN: Duration = Duration::from_secs(20);

pub(super) fn run(proof: &mut Proof) -> Result<bool> {
    let folder = tempfile::tempdir()?;
    let program = proof.release("leasehold-cli", "leasehold")?;
    let bench = Bench { program, folder: folder.path().to_owned(), store: in_file(folder.path(), "x.db") };
    let size = fs::metadata(&bench.program)?.len();
    proof.say(&format!("program    {:.1} MiB", size as f64 / f64::from(1 << 20)))?;
    proof.say("")?;
    proof.say("on SQLite")?;
    let quick = time(proof, &bench, MOST_TIME)?;
    proof.say("")?;
    let near = on_redis(proof, &bench)?;
    proof.say("")?;
    let idle = idle::run(proof, &bench)?;
    Ok(quick && near && idle)
}

fn in_file(folder: &Path, file: &str) -> String {
    format!("sqlite:{}", folder.join(file).display())
}

/// The binary, directory and store under measurement.
pub(super) struct Bench {
    pub(super) program: PathBuf,
    folder: PathBuf,
    /// The URL of the store.
    store: String,
}

impl Bench {
    /// Returns a copy that uses another SQLite file.
    pub(super) fn beside(&self, file: &str) -> Self {
        self.on(in_file(&self.folder, file))
    }

    fn on(&self, store: String) -> Self {
        Self { program: self.program.clone(), folder: self.folder.clone(), store }
    }

    /// Returns a `leasehold` command with these arguments and the benchmark's store.
    pub(super) fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(words);
        self.alone(&mut command);
        command.env("LEASEHOLD_STORE", &self.store);
        command
    }

    /// `leasehold run NAME FLAGS -- command`.
    pub(super) fn leased(&self, name: &str, flags: &[&str], command: &[&str]) -> Command {
        let words: Vec<&str> =
            ["run", name].iter().chain(flags).chain(&["--"]).chain(command).copied().collect();
        self.command(&words)
    }

    fn plain(&self) -> Command {
        let mut plain = Command::new("true");
        self.alone(&mut plain);
        plain
    }

    /// Isolates a command from the user's settings and terminal.
    fn alone(&self, command: &mut Command) {
        own_settings().for_each(|name| _ = command.env_remove(name));
        command.env("XDG_STATE_HOME", &self.folder).env("XDG_CONFIG_HOME", &self.folder);
        command.current_dir(&self.folder);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    }
}

fn once(mut command: Command) -> Result<Duration> {
    let watch = Stopwatch::start();
    let output = command.output()?;
    let took = watch.elapsed();
    if output.status.success() {
        return Ok(took);
    }
    Err(format!("{command:?}: {}: {}", output.status, String::from_utf8_lossy(&output.stderr)).into())
}

/// Measures the overhead with a local Redis, where each request costs a round trip.
fn on_redis(proof: &mut Proof, bench: &Bench) -> Result<bool> {
    let tools = Tools::these(&[REDIS], &proof.workspace.target_directory);
    if let Some(missing) = tools.missing().first() {
        proof.say(&format!("NOT RUN    on Redis: {missing}"))?;
        return Ok(false);
    }
    let mut redis = Command::new(REDIS.tool);
    tools.lend(&mut redis)?;
    redis.args(["--bind", "127.0.0.1", "--save", "", "--appendonly", "no"]);
    let command = |port: u16, _: &Path| {
        redis.args(["--port", &port.to_string()]);
        redis
    };
    let answers = |server: &Server| round_trip(server.port(), 1).is_ok();
    let mut server = Server::start("redis", &bench.folder, command, answers, READY_WITHIN)?;
    let trips = round_trip(server.port(), RUNS)?;
    proof.say(&format!("on Redis, where a round trip takes {} ms", milliseconds(trips.median())))?;
    let bench = bench.on(format!("redis://127.0.0.1:{}", server.port()));
    let near = time(proof, &bench, MOST_TIME + trips.median() * ROUND_TRIPS)?;
    server.stop()?;
    Ok(near)
}

/// Measures `PING` latency on an established connection.
fn round_trip(port: u16, times: usize) -> Result<Samples> {
    const ASKED: &[u8] = b"PING\r\n";
    const ANSWERED: &[u8] = b"+PONG\r\n";
    let mut redis = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    redis.set_nodelay(true)?;
    redis.set_read_timeout(Some(READY_WITHIN))?;
    let mut samples = Samples::default();
    for _ in 0..times {
        let watch = Stopwatch::start();
        redis.write_all(ASKED)?;
        let mut answer = [0; ANSWERED.len()];
        redis.read_exact(&mut answer)?;
        if answer != ANSWERED {
            return Err("Redis is not ready".into());
        }
        samples.add(watch.elapsed());
    }
    Ok(samples)
}

fn time(proof: &mut Proof, bench: &Bench, most: Duration) -> Result<bool> {
    let leased = || once(bench.leased("overhead", &[], &["true"]));
    let plain = || once(bench.plain());
    for _ in 0..WARM_UP {
        leased()?;
        plain()?;
    }
    let (mut with, mut without) = (Samples::default(), Samples::default());
    let watch = Stopwatch::start();
    let goes_on = |runs: usize| match proof.seconds {
        Some(seconds) => watch.elapsed() < Duration::from_secs(seconds),
        None => runs < RUNS,
    };
    // Interleave the two and alternate their order, so that background load affects both equally.
    while goes_on(with.len()) {
        if (with.len() as u64 + proof.seed).is_multiple_of(2) {
            with.add(leased()?);
            without.add(plain()?);
        } else {
            without.add(plain()?);
            with.add(leased()?);
        }
    }
    let added = with.median().saturating_sub(without.median());
    let ratio = with.median().as_secs_f64() / without.median().as_secs_f64().max(f64::MIN_POSITIVE);
    proof.say(&format!("runs       {} of each", with.len()))?;
    proof.say(&format!("leasehold run x -- true    {with}"))?;
    proof.say(&format!("true                       {without}"))?;
    proof.say(&format!(
        "added      {} ms at the median ({ratio:.1} times), {} ms are the most",
        milliseconds(added),
        milliseconds(most)
    ))?;
    Ok(added <= most)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_fails_is_no_sample() {
        assert!(once(Command::new("true")).is_ok());
        assert!(once(Command::new("false")).is_err());
    }
}
