//! Counts the instructions that Redis executes per lock, with Valgrind.
//! See <https://valgrind.org/docs/manual/cg-manual.html> for the output format.

use std::path::PathBuf;

use leasehold_harness::BoxError;
use leasehold_harness::servers::redis::Redis;
use leasehold_harness::servers::{Server, require};
use rustix::process::Signal;

use super::MANY;
use crate::figures::{Figures, Load};
use crate::metrics::Metrics;
use crate::protocol::RoundRequest;
use crate::runner::{Budget, Runner};
use crate::subjects::{LEASEHOLD, RAW};

/// Where `cargo xtask bench` puts the newest Redis, below the target directory.
const NEW_REDIS: &str = "servers/versions/redis-8.8/redis-server";

pub(super) fn measure(budget: Budget, figures: &mut Figures) -> Result<(), BoxError> {
    let request = RoundRequest { millis: 3 * budget.millis, ..RoundRequest::uncontended(MANY) };
    let mut measure = |load, program: PathBuf| -> Result<(), BoxError> {
        let (idle, ()) = count(program.clone(), |_| Ok(()))?;
        for subject in [LEASEHOLD, RAW] {
            let (all, round) =
                count(program.clone(), |server| Runner::at(server, 1).run_once(subject, &request))?;
            figures.add(load, [(subject, Metrics { instructions: (all - idle) / round.pairs, ..round })]);
        }
        Ok(())
    };
    measure(Load::Many, require("redis-server")?)?;
    let executable = std::env::current_exe()?;
    let new = executable.ancestors().map(|folder| folder.join(NEW_REDIS)).find(|file| file.is_file());
    measure(Load::NewRedis, new.ok_or("Redis 8.8 is missing; `cargo xtask bench` downloads it")?)
}

/// Counts a server's instructions from its start to its exit after `work`.
fn count<T>(
    program: PathBuf,
    work: impl FnOnce(&Server) -> Result<T, BoxError>,
) -> Result<(f64, T), BoxError> {
    let counts = tempfile::NamedTempFile::new()?;
    let out = format!("--cachegrind-out-file={}", counts.path().display());
    let valgrind = require("valgrind")?.display().to_string();
    // The program may be a script that executes the server.
    let wrapper = [&valgrind, "--tool=cachegrind", "--cache-sim=no", "--trace-children=yes", &out];
    let wrapper = wrapper.map(str::to_owned).to_vec();
    let mut server = Redis { wrapper, program: Some(program), ..Redis::default().without_login() }.start()?;
    let done = work(&server)?;
    server.stop(Signal::TERM)?;
    let counts = std::fs::read_to_string(counts.path())?;
    let total = counts.lines().find_map(|line| line.strip_prefix("summary:"));
    Ok((total.ok_or("Valgrind wrote no summary")?.trim().parse()?, done))
}
