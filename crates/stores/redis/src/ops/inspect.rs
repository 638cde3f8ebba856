//! Reads a lock's state.

use leasehold_core::{LockName, Op, Result, Snapshot};

use super::Context;
use crate::error;
use crate::schema::keys::Keys;
use crate::schema::script::INSPECT;
use crate::state::LockState;

impl Context {
    /// Returns a lock's holders, waiters and cooldown.
    pub(crate) async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        if self.is_redisson() {
            return self.inspect_hash(name).await;
        }
        let keys = self.keys(name)?;
        let lock_state =
            self.read_state(name, &keys).await.map_err(self.error_for(Op::Inspect, Some(name)))?;
        Ok(lock_state.snapshot(name))
    }

    pub(super) async fn read_state(&self, name: &LockName, keys: &Keys) -> error::Result<LockState> {
        let value = self.router.run(&INSPECT, &keys.queue_keys(), &[]).await?;
        LockState::parse(name, keys.plain(), value)
    }
}
