//! The Rust guide's first sample, as a program that a test can steer. `testing/scenarios/samples.py` has the protocol.

use std::io::stdin;
use std::time::Duration;

use leasehold::Leasehold;
use leasehold_harness::BoxError;
use tokio::signal::unix::{Signal, SignalKind, signal};

const STALL: Duration = Duration::from_secs(3);

#[tokio::main(flavor = "current_thread")]
pub(super) async fn run() -> Result<(), BoxError> {
    let client = Leasehold::from_env().await?;
    tokio::spawn(block_executor_on(signal(SignalKind::user_defined1())?));
    println!("ready");
    while read_line() {
        sample(&client).await?;
        println!("left");
    }
    Ok(())
}

async fn block_executor_on(mut signal: Signal) {
    while signal.recv().await.is_some() {
        println!("stalled");
        std::thread::sleep(STALL);
    }
}

/// Waits for a line, and returns whether there was one.
fn read_line() -> bool {
    stdin().read_line(&mut String::new()).is_ok_and(|length| length > 0)
}

async fn sample(client: &Leasehold) -> leasehold::Result<()> {
    /// Keeps the block open without changing its text, which the test compares with the guide.
    macro_rules! println {
        ($($argument:tt)+) => {
            std::println!($($argument)+);
            read_line();
        };
    }
    client
        .lock("order:10017")
        .run_within(Duration::from_secs(60), async |lease| {
            println!("shipping with fencing token {}", lease.token());
        })
        .await
}
