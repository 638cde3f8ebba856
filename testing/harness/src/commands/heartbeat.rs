//! A heartbeat child for `leasehold run`, which shows until when the command was alive.

use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use leasehold_core::Clock;
use leasehold_harness::BoxError;

/// Appends the time and `$LEASE_TOKEN` to a file until it is killed.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    file: PathBuf,
}

pub(crate) fn run(arguments: Arguments) -> Result<(), BoxError> {
    let Arguments { file } = arguments;
    let token = std::env::var("LEASE_TOKEN")?;
    let clock = Clock::system();
    let mut file = File::options().create(true).append(true).open(file)?;
    loop {
        // Use a single write, so that readers never see a partial line.
        file.write_all(format!("{} {token}\n", clock.now().as_nanos()).as_bytes())?;
        std::thread::sleep(Duration::from_millis(5));
    }
}
