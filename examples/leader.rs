//! Leader election among three candidates. Each works during its term, and the next takes over when it
//! resigns.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use leasehold::{Leasehold, MemoryStore, Result};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    // Clients that share one store stand in for three processes.
    let store = Arc::new(MemoryStore::new());
    let campaign = async |candidate: &str| {
        let client = Leasehold::builder().store(store.clone());
        let election = client.election("indexer").ttl(Duration::from_secs(15)).note(candidate);
        let lead = election.lead(async |term| {
            println!("{candidate} leads with token {}", term.token()); // send it with every write
            tokio::select! {
                () = term.cancelled().cancelled_owned() => println!("{candidate} stops: its term has ended"),
                () = tokio::time::sleep(Duration::from_millis(50)) => println!("{candidate} resigns"),
            }
            // Returning `()` instead would campaign forever.
            ControlFlow::Break(())
        });
        lead.await
    };
    let follow = async {
        let client = Leasehold::builder().store(store.clone());
        let mut leader = client.election("indexer").watch();
        let mut seen = 0;
        while seen < 3 {
            match leader.changed().await? {
                Some(holder) => {
                    seen += 1;
                    println!("leader: {}", holder.note.text().unwrap_or("?"));
                }
                None => println!("leader: none"),
            }
        }
        Ok(())
    };
    tokio::try_join!(campaign("one"), campaign("two"), campaign("three"), follow)?;
    Ok(())
}
