//! Reads client and server resource use from the kernel and from the server's statistics.

use std::io;

use leasehold_harness::servers::Server;
use leasehold_harness::servers::redis::query;

use crate::process::SubjectProcess;

/// One reading. Excludes threads that have exited.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Usage {
    /// CPU time, in microseconds.
    pub(crate) client: f64,
    pub(crate) server: f64,
    pub(crate) wake_ups: f64,
    pub(crate) scripts: f64,
    pub(crate) waits: f64,
}

impl Usage {
    pub(crate) fn read(children: &[SubjectProcess], redis: &[Server]) -> io::Result<Self> {
        let mut usage = Self::default();
        for child in children {
            let (micros, wake_ups) = scheduled(child.pid())?;
            usage.client += micros;
            usage.wake_ups += wake_ups;
        }
        for server in redis {
            usage.server += server_time(server)?;
            let info = query(server, &["INFO", "commandstats"])?;
            let count = |name: &str| {
                let digits = info.lines().find_map(|line| line.strip_prefix(name)?.split(',').next());
                digits.and_then(|digits| digits.parse().ok()).unwrap_or(0.0)
            };
            usage.scripts += count("cmdstat_evalsha:calls=") + count("cmdstat_eval:calls=");
            usage.waits += count("cmdstat_wait:calls=");
        }
        Ok(usage)
    }
}

/// Returns the CPU time of a server's main process, in microseconds.
pub(crate) fn server_time(server: &Server) -> io::Result<f64> {
    let pid = server.pid().ok_or_else(|| io::Error::other("the server is not running"))?;
    Ok(scheduled(pid.as_raw_nonzero().get().cast_unsigned())?.0)
}

/// Returns a process's CPU time in microseconds, and how often its threads were scheduled.
/// See <https://docs.kernel.org/scheduler/sched-stats.html>.
pub(crate) fn scheduled(pid: u32) -> io::Result<(f64, f64)> {
    let mut micros = 0.0;
    let mut wake_ups = 0.0;
    for thread in std::fs::read_dir(format!("/proc/{pid}/task"))? {
        let output = std::fs::read_to_string(thread?.path().join("schedstat")).unwrap_or_default();
        let numbers: Vec<f64> = output.split_whitespace().flat_map(str::parse).collect();
        if let [nanos, _waited, times] = numbers[..] {
            micros += nanos / 1000.0;
            wake_ups += times;
        }
    }
    Ok((micros, wake_ups))
}
