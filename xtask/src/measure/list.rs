//! `measure list`: the time and memory that `leasehold list` needs for many locks on Redis, beside the latest release.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::process::Stdio;
use std::time::Duration;

use super::overhead::{Bench, start_redis};
use super::samples::Samples;
use crate::job::Job;
use crate::stopwatch::Stopwatch;
use crate::{Result, releases};

const LOCKS: usize = 10_000;
const OTHER_KEYS: usize = 5_000_000;
const RUNS: usize = 5;
/// The longest allowed time, as a multiple of the release's.
const MAX_RATIO: f64 = 1.25;
const MAX_MEGABYTES: f64 = 50.0;

pub(super) fn run(job: &mut Job) -> Result<bool> {
    let dir = tempfile::tempdir()?;
    let new = job.build_release("leasehold-cli", "leasehold")?;
    let old = releases::build_optimized(&job.workspace)?;
    let Some(mut server) = start_redis(job, dir.path())? else { return Ok(false) };
    let store = format!("redis://127.0.0.1:{}", server.port());
    let [old, new] =
        [old, new].map(|program| Bench { program, dir: dir.path().to_owned(), store: store.clone() });

    if !old.command(&["acquire", "job:1", "--ttl", "1h"]).status()?.success() {
        return Err("cannot acquire a lock".into());
    }
    let copy = "redis.call('SET', 'lock:job:' .. i, redis.call('GET', 'lock:job:1'), 'EX', 3600)";
    repeat(server.port(), LOCKS, copy)?;
    let mut before = Samples::default();
    let mut after = Samples::default();
    let mut megabytes = 0.0_f64;
    for _ in 0..RUNS {
        before.add(list(&old)?.0);
        let (time, memory) = list(&new)?;
        after.add(time);
        megabytes = megabytes.max(memory);
    }
    job.log(&format!("latest release  {before}"))?;
    job.log(&format!("this version    {after}"))?;

    repeat(server.port(), OTHER_KEYS, "redis.call('SET', 'other:' .. i, 1)")?;
    let (crowded, memory) = list(&new)?;
    server.stop()?;
    let ratio = after.median().as_secs_f64() / before.median().as_secs_f64();
    let megabytes = megabytes.max(memory);
    job.log(&format!(
        "in all: {LOCKS} locks in {ratio:.2} times the release's time (at most {MAX_RATIO}), in {megabytes:.1} MB \
         (under {MAX_MEGABYTES}), and in {crowded:.1?} among {OTHER_KEYS} other keys"
    ))?;
    Ok(ratio <= MAX_RATIO && megabytes < MAX_MEGABYTES)
}

/// Runs a Lua statement on the server for each `i` up to `count`.
fn repeat(port: u16, count: usize, statement: &str) -> Result<()> {
    let mut redis = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    write!(redis, "EVAL \"for i = 1, {count} do {statement} end return 1\" 0\r\n")?;
    let mut reply = String::new();
    BufReader::new(redis).read_line(&mut reply)?;
    if reply.trim() == ":1" { Ok(()) } else { Err(format!("Redis replied {reply}").into()) }
}

/// Lists all locks. Returns the time and the peak resident memory in MB.
fn list(bench: &Bench) -> Result<(Duration, f64)> {
    let stopwatch = Stopwatch::start();
    let mut child = bench.command(&["list"]).stdout(Stdio::piped()).stderr(Stdio::inherit()).spawn()?;
    let mut lines = BufReader::new(child.stdout.take().ok_or("no output")?).lines();
    lines.next().transpose()?;
    // The table is complete by now, and the process is blocked on the full pipe.
    let status = std::fs::read_to_string(format!("/proc/{}/status", child.id()))?;
    let rows = lines.map_while(std::io::Result::ok).count();
    if !child.wait()?.success() || rows != LOCKS {
        return Err(format!("{} listed {rows} of {LOCKS} locks", bench.program.display()).into());
    }
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next());
    Ok((stopwatch.elapsed(), peak.ok_or("no peak memory")?.parse::<f64>()? * 1024.0 / 1e6))
}
