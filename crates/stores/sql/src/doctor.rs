//! The queries behind `doctor`.

use leasehold_core::{Check, LockName};

use crate::conn::Client;
use crate::conn::database::{Connection as _, Database};
use crate::conn::pool::Priority;
use crate::error::Result;
use crate::schema::statement::Statement;

/// Describes the server.
pub(crate) async fn describe<D: Database>(client: &Client<D>) -> Result<String> {
    let mut conn = client.pool.checkout(Priority::Normal).await?;
    let description = client.pool.database.describe(conn.connection()?).await?;
    conn.recycle();
    Ok(description)
}

/// Runs the checks that are specific to the database.
pub(crate) async fn checks<D: Database>(client: &Client<D>) -> Result<Vec<Check>> {
    let mut conn = client.pool.checkout(Priority::Normal).await?;
    let checks = client.pool.database.checkup(conn.connection()?).await;
    conn.recycle();
    Ok(checks)
}

/// Acquires and releases the database's native lock, as a baseline for benchmarks.
pub(crate) async fn baseline<D: Database>(client: &Client<D>, name: &LockName) -> Result<()> {
    let mut conn = client.pool.checkout(Priority::Normal).await?;
    let name = conn.connection()?.native_lock_name(name.as_str());
    for text in D::DIALECT.baseline.0 {
        conn.run(&[Statement { text: (*text).into(), values: vec![name.as_str().into()] }]).await?;
    }
    conn.recycle();
    Ok(())
}
