//! The upper bound for any client: one socket, pre-encoded commands pipelined once per task, and replies that
//! are only counted.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use leasehold::Clock;
use leasehold_harness::BoxError;
use redis::{ConnectionAddr, IntoConnectionInfo as _};

use crate::protocol::{RoundRequest, RoundResult};
use crate::recording::{Commands, name};
use crate::resp;

pub(super) struct Raw {
    stream: TcpStream,
    templates: Commands,
    claims: u64,
    /// Number of keys being extended.
    kept: usize,
    buffer: Vec<u8>,
}

impl Raw {
    pub(super) fn open(url: &str, templates: Commands) -> Result<Self, BoxError> {
        let ConnectionAddr::Tcp(host, port) = url.into_connection_info()?.addr().clone() else {
            return Err("the raw socket does not support TLS".into());
        };
        let stream = TcpStream::connect((host, port))?;
        stream.set_nodelay(true)?;
        let claims = u64::from(std::process::id()) << 32;
        Ok(Self { stream, templates, claims, kept: 0, buffer: vec![0; 1 << 20] })
    }

    /// Runs one round of pipelined batches: acquire all locks, then release all.
    pub(super) fn run_round(&mut self, request: &RoundRequest) -> Result<RoundResult, BoxError> {
        let clock = Clock::system();
        let (mut latencies, mut spent) = (Vec::new(), Duration::ZERO);
        let mut both = [Vec::new(), Vec::new()];
        // Encoding time is excluded from the measurement.
        while spent < Duration::from_millis(request.millis) {
            self.write(&mut both, request.tasks);
            let begun = clock.now();
            for commands in &both {
                self.stream.write_all(commands)?;
                self.count(request.tasks)?;
            }
            let lasted = clock.now().since(begun);
            spent += lasted;
            latencies.extend(std::iter::repeat_n(lasted.as_nanos() as u64, request.tasks));
        }
        let pairs = latencies.len() as u64;
        let each = pairs / request.tasks as u64;
        Ok(RoundResult {
            pairs,
            least: each,
            most: each,
            spent_us: spent.as_micros() as u64,
            ..RoundResult::default()
        }
        .with_latencies(latencies))
    }

    /// Extends `order.tasks` keys every ten seconds, in batches every 10 ms.
    pub(super) fn extend_keys(&mut self, request: &RoundRequest) -> Result<RoundResult, BoxError> {
        const EVERY_MS: u64 = 10_000;
        const TICK_MS: u64 = 10;
        let key = |number: usize| format!("bench-held-{number:07}").into_bytes();
        let arg = |arg: &str| arg.as_bytes().to_vec();
        for first in (self.kept..request.tasks).step_by(1000) {
            let keys = first..request.tasks.min(first + 1000);
            let mut commands = Vec::new();
            for number in keys.clone() {
                resp::write(
                    &[arg("SET"), key(number), vec![b'x'; 150], arg("PX"), arg("60000")],
                    &mut commands,
                );
            }
            self.stream.write_all(&commands)?;
            self.count(keys.len())?;
        }
        self.kept = self.kept.max(request.tasks);
        let (clock, each) = (Clock::system(), request.tasks * TICK_MS as usize / EVERY_MS as usize);
        let begun = clock.now();
        for tick in 0..request.millis / TICK_MS {
            let due = begun.after(Duration::from_millis(tick * TICK_MS));
            std::thread::sleep(due.since(clock.now()));
            let mut commands = Vec::new();
            for number in 0..each {
                let number = (tick as usize * each + number) % request.tasks;
                resp::write(&[arg("PEXPIRE"), key(number), arg("60000")], &mut commands);
            }
            self.stream.write_all(&commands)?;
            self.count(each)?;
        }
        let spent_us = clock.now().since(begun).as_micros() as u64;
        Ok(RoundResult { pairs: request.tasks as u64, spent_us, ..RoundResult::default() })
    }

    /// Encodes the next batch with new claim ids. This is not timed.
    fn write(&mut self, [acquire, release]: &mut [Vec<u8>; 2], lock_count: usize) {
        acquire.clear();
        release.clear();
        for lock in 0..lock_count {
            self.claims += 1;
            self.templates.acquire.command(&name(lock), self.claims).write_packed_command(acquire);
            self.templates.release.command(&name(lock), self.claims).write_packed_command(release);
        }
    }

    /// Reads `wanted` replies.
    fn count(&mut self, mut wanted: usize) -> Result<(), BoxError> {
        let (mut filled, mut at) = (0, 0);
        while wanted > 0 {
            let count = self.stream.read(&mut self.buffer[filled..])?;
            if count == 0 {
                return Err("the server closed the connection".into());
            }
            filled += count;
            while let Some(end) = resp::end_of(&self.buffer[..filled], at) {
                if self.buffer[at] == b'-' {
                    return Err(String::from_utf8_lossy(&self.buffer[at..end]).into());
                }
                (at, wanted) = (end, wanted - 1);
            }
        }
        Ok(())
    }
}
