//! An exactly-once payment: one transaction checks the fencing token and records the payment.

use std::error::Error;
use std::time::Duration;

use leasehold::{Lease, Leasehold};
use leasehold_fence::sqlite;
use rusqlite::Connection;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut db = Connection::open_in_memory()?;
    db.execute_batch(sqlite::TABLE)?;
    db.execute_batch(
        "CREATE TABLE payment (id INTEGER PRIMARY KEY, state TEXT NOT NULL);
         INSERT INTO payment VALUES (1, 'pending');",
    )?;
    let client = Leasehold::memory();
    let payment = client.lock("payment:1").ttl(Duration::from_secs(30));

    let lease = payment.acquire_within(Duration::from_secs(5)).await?;
    println!("paid: {}", pay(&mut db, &lease)?);
    lease.release().await?;

    // A second holder finds nothing to pay. A suspended holder with an older token would be rejected.
    let lease = payment.acquire_within(Duration::from_secs(5)).await?;
    println!("paid again: {}", pay(&mut db, &lease)?);
    lease.release().await?;
    client.close().await?;
    Ok(())
}

/// Returns whether this call made the payment. Give the card provider the business ID, `payment:1`, as its
/// idempotency key, so that a retry is the same payment.
fn pay(db: &mut Connection, lease: &Lease) -> Result<bool, Box<dyn Error>> {
    let token = lease.check()?;
    let transaction = db.transaction()?;
    if transaction.execute(sqlite::SHOW_TOKEN, (lease.name().as_str(), token.as_i64()))? != 1 {
        return Err("the fencing token is stale".into());
    }
    let paid =
        transaction.execute("UPDATE payment SET state = 'paid' WHERE id = 1 AND state = 'pending'", [])?;
    transaction.commit()?;
    Ok(paid == 1)
}
