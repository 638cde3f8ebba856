//! Exports a lease, or takes one over, as the Python package does. `LEASEHOLD_STORE` names the store.
//!
//! It needs the unstable module `leasehold::bindings`, so it is compiled only against the release.

use std::time::Duration;

use leasehold::Leasehold;
use leasehold::bindings::export;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<&str> = std::env::args().skip(1).map(|arg| &*arg.leak()).collect();
    let client = Leasehold::connect(&std::env::var("LEASEHOLD_STORE")?).await?;
    match args[..] {
        ["export", name] => {
            let lease = client.lock(name).ttl(Duration::from_secs(120)).acquire().await?;
            println!("{}", export::export(lease, Some(Duration::from_secs(600))).await?);
        }
        ["take-over", ticket] => {
            let (_, lease) = export::take_over(&client, export::parse(ticket)?).await?;
            lease.release().await?;
        }
        _ => return Err("usage: export NAME, or take-over TICKET".into()),
    }
    Ok(client.close().await?)
}
