//! Runs Redis scripts in a Lua 5.4 process, whose commands go to a real server.

use std::collections::BTreeSet;
use std::io::{self, BufReader, Write as _};
use std::net::TcpStream;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

use super::read_frame;
use crate::servers::require;

/// Longer than a script takes, in milliseconds.
const SCRIPT_MILLIS: u64 = 50;

/// A running `lua54.lua`, which describes the protocol.
#[derive(Debug)]
pub(super) struct Interpreter {
    process: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    scripts: BTreeSet<String>,
}

impl Interpreter {
    pub(super) fn start() -> io::Result<Self> {
        let mut process = Command::new(require("lua5.4").map_err(io::Error::other)?)
            .arg(concat!("-e", include_str!("lua54.lua")))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let input = process.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let output = BufReader::new(process.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?);
        Ok(Self { process, input, output, scripts: BTreeSet::new() })
    }

    pub(super) fn scripts(&self) -> Vec<String> {
        self.scripts.iter().cloned().collect()
    }

    /// Runs an `EVAL` or `EVALSHA` command, and returns its reply.
    pub(super) fn run(
        &mut self,
        words: &[Vec<u8>],
        server: &mut BufReader<TcpStream>,
    ) -> io::Result<Vec<u8>> {
        let [name, script, rest @ ..] = words else { return Err(io::ErrorKind::InvalidInput.into()) };
        let mut request = redis::Cmd::new();
        if name == b"EVAL" {
            let source = String::from_utf8_lossy(script).into_owned();
            request.arg(redis::Script::new(&source).get_hash()).arg(&source);
            self.scripts.insert(source);
        } else {
            request.arg(script).arg("");
        }
        wait_for_expiries(rest, server)?;
        self.input.write_all(&request.arg(rest).get_packed_command())?;
        while read_frame(&mut self.output)? == b"+command\r\n" {
            server.get_mut().write_all(&read_frame(&mut self.output)?)?;
            self.input.write_all(&read_frame(server)?)?;
        }
        read_frame(&mut self.output)
    }
}

/// Waits for the keys of a script that are about to expire. A real server expires no key during a script, but this one
/// gets its commands one by one. `words` begin with the number of keys.
fn wait_for_expiries(words: &[Vec<u8>], server: &mut BufReader<TcpStream>) -> io::Result<()> {
    let [count, keys @ ..] = words else { return Err(io::ErrorKind::InvalidInput.into()) };
    let count = String::from_utf8_lossy(count).parse().map_err(io::Error::other)?;
    for key in keys.iter().take(count) {
        server.get_mut().write_all(&redis::cmd("PTTL").arg(key).get_packed_command())?;
        let reply = read_frame(server)?;
        if let Ok(left @ 0..=SCRIPT_MILLIS) = String::from_utf8_lossy(&reply[1..]).trim_end().parse() {
            std::thread::sleep(Duration::from_millis(left + 1));
        }
    }
    Ok(())
}

impl Drop for Interpreter {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}
