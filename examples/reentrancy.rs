//! Reentrant locking: through a scope, a function acquires a lock that its caller may already hold.

use leasehold::{Leasehold, Result, Scope};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let client = Leasehold::memory();
    let me = client.scope("request-8c1f");
    let customer = me.lock("customer:7").acquire().await?;
    charge(&me).await?;
    println!("still held: {}", customer.check().is_ok());
    customer.release().await?;
    println!("free: {}", client.lock("customer:7").try_acquire().await?.is_some());
    client.close().await
}

/// Shares the caller's lease and token instead of deadlocking.
async fn charge(me: &Scope) -> Result<()> {
    let customer = me.lock("customer:7").acquire().await?;
    println!("charging with token {}", customer.token());
    customer.release().await
}
