//! The queries behind `doctor`.

use leasehold_core::{Check, LockName};

use crate::conn::Client;
use crate::conn::database::{Connection as _, Database};
use crate::conn::pool::Haste;
use crate::error::Result;
use crate::schema::statement::Statement;

/// Describes the server.
pub(crate) async fn describe<D: Database>(client: &Client<D>) -> Result<String> {
    let mut lent = client.pool.lend(Haste::Usual).await?;
    let said = client.pool.database.greet(lent.connection()?).await?;
    lent.give_back();
    Ok(said)
}

/// Runs the checks that are specific to the database.
pub(crate) async fn checks<D: Database>(client: &Client<D>) -> Result<Vec<Check>> {
    let mut lent = client.pool.lend(Haste::Usual).await?;
    let checks = client.pool.database.checkup(lent.connection()?).await;
    lent.give_back();
    Ok(checks)
}

/// Acquires and releases the database's native lock, as a baseline for benchmarks.
pub(crate) async fn baseline<D: Database>(client: &Client<D>, name: &LockName) -> Result<()> {
    let mut lent = client.pool.lend(Haste::Usual).await?;
    let name = lent.connection()?.lock_name(name.as_str());
    for text in D::DIALECT.bare.0 {
        lent.run(&[Statement { text: (*text).into(), values: vec![name.as_str().into()] }]).await?;
    }
    lent.give_back();
    Ok(())
}
