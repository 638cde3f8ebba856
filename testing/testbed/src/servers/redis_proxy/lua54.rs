//! Runs Redis scripts in a Lua 5.4 process, whose commands go to a real server.

use std::collections::BTreeSet;
use std::io::{self, BufReader, Write as _};
use std::net::TcpStream;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use super::read_frame;
use crate::servers::require;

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
        self.input.write_all(&request.arg(rest).get_packed_command())?;
        while read_frame(&mut self.output)? == b"+command\r\n" {
            server.get_mut().write_all(&read_frame(&mut self.output)?)?;
            self.input.write_all(&read_frame(server)?)?;
        }
        read_frame(&mut self.output)
    }
}

impl Drop for Interpreter {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}
