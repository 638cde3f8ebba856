//! The critical section that `leasehold run` executes in interoperability tests.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use leasehold::Token;
use leasehold_harness::BoxError;
use leasehold_harness::interop::contenders::RUN;
use leasehold_harness::interop::journal::JournalWriter;

/// Records one visit of the critical section in a journal.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    journal: PathBuf,
    /// How long to stay inside, in milliseconds.
    hold_ms: u64,
}

pub(crate) fn run(arguments: Arguments) -> Result<(), BoxError> {
    let Arguments { journal, hold_ms } = arguments;
    let token = std::env::var("LEASE_TOKEN")?.parse().ok().and_then(Token::new).ok_or("no token")?;
    let mut writer = JournalWriter::open(&journal, RUN)?;
    writer.enter(Some(token))?;
    std::thread::sleep(Duration::from_millis(hold_ms));
    writer.leave()?;
    Ok(())
}
