//! Reads client and server resource use from the kernel and from the server's statistics.

use std::io;

use leasehold_harness::servers::Server;
use leasehold_harness::servers::redis::ask;

use crate::process::Player;

/// One reading. Excludes threads that have exited.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Used {
    /// CPU time, in microseconds.
    pub(crate) client: f64,
    pub(crate) server: f64,
    pub(crate) wake_ups: f64,
    pub(crate) scripts: f64,
    pub(crate) pushes: f64,
    pub(crate) bytes: f64,
}

impl Used {
    pub(crate) fn by(players: &[Player], redis: Option<&Server>) -> io::Result<Self> {
        let mut used = Self::default();
        for player in players {
            let (micros, turns) = scheduled(player.pid())?;
            used.client += micros;
            used.wake_ups += turns;
        }
        let Some(redis) = redis else { return Ok(used) };
        let pid = redis.pid().ok_or_else(|| io::Error::other("the server is not running"))?;
        (used.server, _) = scheduled(pid.as_raw_nonzero().get().cast_unsigned())?;
        let told = ask(redis, &["INFO", "commandstats"])? + &ask(redis, &["INFO", "stats"])?;
        let count = |name: &str| {
            let digits = told.lines().find_map(|line| line.strip_prefix(name)?.split(',').next());
            digits.and_then(|digits| digits.parse().ok()).unwrap_or(0.0)
        };
        used.scripts = count("cmdstat_evalsha:calls=") + count("cmdstat_eval:calls=");
        used.pushes = count("cmdstat_publish:calls=");
        used.bytes = count("total_net_input_bytes:");
        Ok(used)
    }
}

/// Returns a process's CPU time in microseconds, and how often its threads were scheduled.
/// See <https://docs.kernel.org/scheduler/sched-stats.html>.
fn scheduled(pid: u32) -> io::Result<(f64, f64)> {
    let (mut micros, mut turns) = (0.0, 0.0);
    for thread in std::fs::read_dir(format!("/proc/{pid}/task"))? {
        let said = std::fs::read_to_string(thread?.path().join("schedstat")).unwrap_or_default();
        let numbers: Vec<f64> = said.split_whitespace().flat_map(str::parse).collect();
        if let [nanos, _waited, times] = numbers[..] {
            micros += nanos / 1000.0;
            turns += times;
        }
    }
    Ok((micros, turns))
}
