//! The `Doctor` implementation for SQL stores.

use async_trait::async_trait;
use leasehold_core::{Check, Doctor, LockName, Op, Result, ServerTime};

use crate::database::{Connection as _, Database};
use crate::fail::{self, Fail};
use crate::pool::Haste;
use crate::statement::Statement;
use crate::store::{Core, SqlStore};

impl<D: Database> Core<D> {
    async fn greeted(&self) -> fail::Result<String> {
        let mut lent = self.pool.lend(Haste::Usual).await?;
        let said = self.pool.database.greet(lent.connection()?).await?;
        lent.give_back();
        Ok(said)
    }

    async fn looked_over(&self) -> fail::Result<Vec<Check>> {
        let mut lent = self.pool.lend(Haste::Usual).await?;
        let checks = self.pool.database.checkup(lent.connection()?).await;
        lent.give_back();
        Ok(checks)
    }

    async fn taken_and_given(&self, name: &LockName) -> fail::Result<()> {
        let mut lent = self.pool.lend(Haste::Usual).await?;
        let name = lent.connection()?.lock_name(name.as_str());
        for text in D::DIALECT.bare.0 {
            lent.run(&[Statement { text: (*text).into(), values: vec![name.as_str().into()] }]).await?;
        }
        lent.give_back();
        Ok(())
    }
}

#[async_trait]
impl<D: Database> Doctor for SqlStore<D> {
    async fn greet(&self) -> Result<String> {
        self.core().greeted().await.map_err(self.failed(Op::Check, None))
    }

    async fn ping(&self) -> Result<Option<ServerTime>> {
        let now = self.core().read(Statement::new(&self.core().texts.now, Vec::new())).await;
        let now = now.and_then(|rows| {
            rows.into_iter().next().ok_or_else(|| Fail::garbled("the server time is missing"))?.count()
        });
        Ok(Some(ServerTime::from_micros(now.map_err(self.failed(Op::Check, None))?)))
    }

    async fn checkup(&self) -> Vec<Check> {
        let own = self.core().looked_over().await.map_err(self.failed(Op::Check, None));
        own.unwrap_or_else(|error| vec![Check::untold("settings", &error)])
    }

    async fn bare(&self, name: &LockName) -> Result<Option<&'static str>> {
        self.core().taken_and_given(name).await.map_err(self.failed(Op::Check, Some(name)))?;
        Ok(Some(D::DIALECT.bare.1))
    }
}
