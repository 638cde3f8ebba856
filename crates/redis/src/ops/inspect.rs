//! Reads a lock's state.

use leasehold_core::{LockName, Op, Result, Snapshot};

use super::Context;
use crate::error;
use crate::schema::keys::Keys;
use crate::schema::script::LOOK;
use crate::state::Looked;

impl Context {
    /// Returns a lock's holders, waiters and cooldown.
    pub(crate) async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        let keys = self.keys(name)?;
        let looked = self.look(name, &keys).await.map_err(self.failed(Op::Inspect, Some(name)))?;
        Ok(looked.snapshot(name))
    }

    pub(super) async fn look(&self, name: &LockName, keys: &Keys) -> error::Result<Looked> {
        let value = self.servers.run(&LOOK, &keys.line(), &[]).await?;
        Looked::parse(name, keys.plain(), value)
    }
}
