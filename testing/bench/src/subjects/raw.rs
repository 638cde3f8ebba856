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
        Ok(Self { stream, templates, claims, buffer: vec![0; 1 << 20] })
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
            let replies = [self.templates.acquire.len(), self.templates.release.len()];
            for (commands, replies) in both.iter().zip(replies) {
                self.stream.write_all(commands)?;
                self.count(request.tasks * replies)?;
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

    /// Encodes the next batch with new claim ids. This is not timed.
    fn write(&mut self, [acquire, release]: &mut [Vec<u8>; 2], lock_count: usize) {
        acquire.clear();
        release.clear();
        for lock in 0..lock_count {
            self.claims += 1;
            let steps = [(&self.templates.acquire, &mut *acquire), (&self.templates.release, &mut *release)];
            for (templates, into) in steps {
                for template in templates {
                    template.command(&name(lock), self.claims).write_packed_command(into);
                }
            }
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
