//! Contends for a ZooKeeper lock with the crate `zookeeper-client`. See `foreign/python/contender.py` for the
//! protocol.

use std::io::BufRead as _;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use leasehold::Clock;
use leasehold_harness::BoxError;
use leasehold_harness::interop::journal::JournalWriter;
use zookeeper_client::{Acls, Client, CreateMode, LockClient, LockOptions, LockPrefix};

const NAME: &str = "zookeeper-client";
/// Long enough that no session expires on a busy machine.
const TTL: Duration = Duration::from_secs(20);
/// The node prefix of Curator's InterProcessMutex.
const PREFIX: &str = "lock-";
/// The source of the crate's version, which it does not export.
const LOCK: &str = include_str!("../../../../Cargo.lock");

/// Contends for a ZooKeeper lock with the `zookeeper-client` crate.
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
            let client = connect(&url).await?;
            let lock = lock(&client, &key).await?;
            ready()?;
            release(lock).await?;
            1
        }
        Action::Contend { url, key, seconds, journal, hold_ms } => {
            let clock = Clock::system();
            let client = connect(&url).await?;
            let mut writer = JournalWriter::open(&journal, NAME)?;
            ready()?;
            let until = clock.now().after(Duration::from_secs_f64(seconds));
            let mut acquired = 0;
            while clock.now() < until {
                let lock = lock(&client, &key).await?;
                acquired += 1;
                writer.enter(None)?;
                tokio::time::sleep(Duration::from_millis(hold_ms)).await;
                writer.leave()?;
                release(lock).await?;
                tokio::time::sleep(Duration::from_micros(fastrand::u64(5_000..20_000))).await;
            }
            acquired
        }
    };
    println!("{{\"acquired\": {acquired}}}");
    Ok(())
}

async fn connect(url: &str) -> Result<Client, BoxError> {
    Ok(Client::connector().with_session_timeout(TTL).connect(url).await?)
}

async fn lock<'a>(client: &'a Client, key: &str) -> Result<LockClient<'a>, BoxError> {
    let acls = Acls::anyone_all();
    let options = LockOptions::new(acls).with_ancestor_options(CreateMode::Container.with_acls(acls))?;
    Ok(client.lock(LockPrefix::new_curator(key, PREFIX)?, b"", options).await?)
}

/// Deletes the lock node now. Dropping the lock would delete it only later.
async fn release(lock: LockClient<'_>) -> Result<(), BoxError> {
    Ok(lock.client().delete(lock.lock_path(), None).await?)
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
    let mut lines = LOCK.lines().skip_while(|line| *line != "name = \"zookeeper-client\"");
    lines.nth(1)?.strip_prefix("version = \"")?.strip_suffix('"')
}
