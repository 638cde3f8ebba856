//! The Rust interpreter of generated applications. `testing/applications/README.md` has the protocol.

// Layers, from top to bottom. A module imports only from those below it.
mod caller;

mod pool;

mod connection;

mod protocol;

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::io::stdin;
use std::sync::{Arc, Mutex};

use futures_util::future::try_join_all;
use leasehold::Leasehold;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_harness::BoxError;

use self::caller::Caller;
use self::pool::Pools;
use self::protocol::{Request, Response};

const WARN_LEVEL: u8 = 30;

/// Leasehold's warnings and errors since the last response.
static LOG: Mutex<Vec<String>> = Mutex::new(Vec::new());

#[tokio::main]
pub(super) async fn run() -> Result<(), BoxError> {
    leasehold::bindings::log::forward(WARN_LEVEL, log);
    let pools = Arc::new(Pools::default());
    let mut connected = HashMap::new();
    // The callers are tasks on other threads, so this one may block.
    for line in stdin().lines() {
        let Request { store, settings, plain, strict, callers } = serde_json::from_str(&line?)?;
        let (client, prober) = match connected.entry(strict) {
            Entry::Occupied(clients) => clients.into_mut(),
            Entry::Vacant(place) => {
                let client = Leasehold::builder().strict(strict).connect(&store).await?;
                place.insert((client, Leasehold::connect(&store).await?))
            }
        };
        let tasks = callers.into_iter().map(|steps| {
            let caller = Caller::new(client.clone(), prober.clone(), pools.clone(), settings.clone(), plain);
            tokio::spawn(caller.serve(steps))
        });
        let callers = try_join_all(tasks).await?;
        let log = std::mem::take(&mut *LOG.lock().ignore_poison());
        println!("{}", serde_json::to_string(&Response { callers, log })?);
    }
    Ok(())
}

fn log(level: u8, text: String) {
    let level = if level == WARN_LEVEL { "WARN" } else { "ERROR" };
    LOG.lock().ignore_poison().push(format!("{level} {text}"));
}
