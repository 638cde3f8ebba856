//! The upper bound for any client: one socket, pre-encoded commands pipelined once per task, and replies that
//! are only counted.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use leasehold::Clock;
use leasehold_harness::Trouble;
use redis::{ConnectionAddr, IntoConnectionInfo as _};

use crate::protocol::{Order, Told};
use crate::resp;
use crate::recording::{Spoken, name};

pub(super) struct Raw {
    stream: TcpStream,
    spoken: Spoken,
    claims: u64,
    /// Number of keys being extended.
    kept: usize,
    buffer: Vec<u8>,
}

impl Raw {
    pub(super) fn open(url: &str, spoken: Spoken) -> Result<Self, Trouble> {
        let ConnectionAddr::Tcp(host, port) = url.into_connection_info()?.addr().clone() else {
            return Err("the raw socket does not support TLS".into());
        };
        let stream = TcpStream::connect((host, port))?;
        stream.set_nodelay(true)?;
        let claims = u64::from(std::process::id()) << 32;
        Ok(Self { stream, spoken, claims, kept: 0, buffer: vec![0; 1 << 20] })
    }

    /// Runs one round of pipelined batches: acquire all locks, then release all.
    pub(super) fn lap(&mut self, order: &Order) -> Result<Told, Trouble> {
        let clock = Clock::system();
        let (mut took, mut spent) = (Vec::new(), Duration::ZERO);
        let mut both = [Vec::new(), Vec::new()];
        // Encoding time is excluded from the measurement.
        while spent < Duration::from_millis(order.millis) {
            self.write(&mut both, order.tasks);
            let begun = clock.now();
            for commands in &both {
                self.stream.write_all(commands)?;
                self.count(order.tasks)?;
            }
            let lasted = clock.now().since(begun);
            spent += lasted;
            took.extend(std::iter::repeat_n(lasted.as_nanos() as u64, order.tasks));
        }
        let pairs = took.len() as u64;
        let each = pairs / order.tasks as u64;
        Ok(Told { pairs, least: each, most: each, spent_us: spent.as_micros() as u64, ..Told::default() }
            .lasting(took))
    }

    /// Extends `order.tasks` keys every ten seconds, in batches every 10 ms.
    pub(super) fn prolong(&mut self, order: &Order) -> Result<Told, Trouble> {
        const EVERY_MS: u64 = 10_000;
        const TICK_MS: u64 = 10;
        let key = |number: usize| format!("bench-held-{number:07}").into_bytes();
        let word = |word: &str| word.as_bytes().to_vec();
        for first in (self.kept..order.tasks).step_by(1000) {
            let keys = first..order.tasks.min(first + 1000);
            let mut commands = Vec::new();
            for number in keys.clone() {
                resp::write(
                    &[word("SET"), key(number), vec![b'x'; 150], word("PX"), word("60000")],
                    &mut commands,
                );
            }
            self.stream.write_all(&commands)?;
            self.count(keys.len())?;
        }
        self.kept = self.kept.max(order.tasks);
        let (clock, each) = (Clock::system(), order.tasks * TICK_MS as usize / EVERY_MS as usize);
        let begun = clock.now();
        for tick in 0..order.millis / TICK_MS {
            let due = begun.after(Duration::from_millis(tick * TICK_MS));
            std::thread::sleep(due.since(clock.now()));
            let mut commands = Vec::new();
            for number in 0..each {
                let number = (tick as usize * each + number) % order.tasks;
                resp::write(&[word("PEXPIRE"), key(number), word("60000")], &mut commands);
            }
            self.stream.write_all(&commands)?;
            self.count(each)?;
        }
        let spent_us = clock.now().since(begun).as_micros() as u64;
        Ok(Told { pairs: order.tasks as u64, spent_us, ..Told::default() })
    }

    /// Encodes the next batch with new claim ids. This is not timed.
    fn write(&mut self, [take, give]: &mut [Vec<u8>; 2], locks: usize) {
        take.clear();
        give.clear();
        for lock in 0..locks {
            self.claims += 1;
            self.spoken.take.command(&name(lock), self.claims).write_packed_command(take);
            self.spoken.give.command(&name(lock), self.claims).write_packed_command(give);
        }
    }

    /// Reads `wanted` replies.
    fn count(&mut self, mut wanted: usize) -> Result<(), Trouble> {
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
