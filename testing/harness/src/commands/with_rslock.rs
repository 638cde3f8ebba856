//! Contends for a key with the crate `rslock`. See `foreign/python/contender.py` for the protocol.

use std::io::BufRead as _;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use leasehold::Clock;
use leasehold_harness::BoxError;
use leasehold_harness::interop::journal::JournalWriter;
use rslock::{LockError, LockManager};

const NAME: &str = "rslock";
/// Long enough that no lock expires on a busy machine.
const TTL: Duration = Duration::from_secs(20);
/// The retry count and the maximum retry delay.
const TRIES: (u32, Duration) = (50, Duration::from_millis(20));
/// The source of the crate's version, which it does not export.
const LOCK: &str = include_str!("../../../../Cargo.lock");

/// Contends for a Redis key with the `rslock` crate.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    Contend { url: String, key: String, seconds: f64, journal: PathBuf, hold_ms: u64 },
    Hold { url: String, key: String },
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: Arguments) -> Result<(), BoxError> {
    let acquired = match arguments.action {
        Action::Hold { url, key } => {
            let lock = manager(&url).lock(key.as_str(), TTL).await?;
            ready()?;
            lock.release().await;
            1
        }
        Action::Contend { url, key, seconds, journal, hold_ms } => {
            let clock = Clock::system();
            let manager = manager(&url);
            let mut writer = JournalWriter::open(&journal, NAME)?;
            ready()?;
            let until = clock.now().after(Duration::from_secs_f64(seconds));
            let mut acquired = 0;
            while clock.now() < until {
                let lock = match manager.lock(key.as_str(), TTL).await {
                    Ok(lock) => lock,
                    Err(LockError::Unavailable) => continue,
                    Err(error) => return Err(error.into()),
                };
                acquired += 1;
                writer.enter(None)?;
                tokio::time::sleep(Duration::from_millis(hold_ms)).await;
                writer.leave()?;
                lock.release().await;
                tokio::time::sleep(Duration::from_micros(fastrand::u64(5_000..20_000))).await;
            }
            acquired
        }
    };
    println!("{{\"acquired\": {acquired}}}");
    Ok(())
}

/// Creates a manager for comma-separated server URLs.
fn manager(url: &str) -> LockManager {
    let mut manager = LockManager::new(url.split(',').collect());
    let (count, delay) = TRIES;
    manager.set_retry(count, delay);
    manager
}

/// Reports readiness and waits for the start signal.
fn ready() -> Result<(), BoxError> {
    println!(
        "{{\"client\": \"{NAME}\", \"version\": \"{}\"}}",
        version().ok_or("the crate is not in Cargo.lock")?
    );
    std::io::stdin().lock().read_line(&mut String::new())?;
    Ok(())
}

fn version() -> Option<&'static str> {
    let mut lines = LOCK.lines().skip_while(|line| *line != "name = \"rslock\"");
    lines.nth(1)?.strip_prefix("version = \"")?.strip_suffix('"')
}
