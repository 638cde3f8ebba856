//! A slot that moves from one master to another, step by step, so that a test can stop in the middle.

use std::io;

use super::super::redis::{check_reply, ok, password_of, query};
use super::Cluster;
use crate::wait;

/// The timeout for migrating one key.
const MIGRATE_MILLIS: &str = "1500";

impl Cluster {
    /// Starts a slot migration. The old master now redirects requests for keys it does not have.
    ///
    /// # Errors
    ///
    /// Fails if either master refuses.
    pub fn begin_migration(&self, slot: usize, to: usize) -> io::Result<Migration<'_>> {
        let from = self.master_of(slot)?;
        let number = slot.to_string();
        ok(&self.servers[to], &["CLUSTER", "SETSLOT", &number, "IMPORTING", &self.ids[from]])?;
        ok(&self.servers[from], &["CLUSTER", "SETSLOT", &number, "MIGRATING", &self.ids[to]])?;
        Ok(Migration { cluster: self, slot: number, from, to })
    }

    /// Migrates a slot with all its keys.
    ///
    /// # Errors
    ///
    /// Fails if any step fails.
    pub fn move_slot(&self, slot: usize, to: usize) -> io::Result<()> {
        if self.master_of(slot)? != to {
            let migration = self.begin_migration(slot, to)?;
            migration.move_all()?;
            migration.finish()?;
        }
        Ok(())
    }
}

/// A slot migration in progress. Dropping it leaves the slot half migrated.
#[derive(Debug)]
pub struct Migration<'a> {
    cluster: &'a Cluster,
    slot: String,
    from: usize,
    to: usize,
}

impl Migration<'_> {
    /// Returns up to 100 keys that have not been migrated yet.
    ///
    /// # Errors
    ///
    /// Fails if the old master does not respond.
    pub fn keys(&self) -> io::Result<Vec<String>> {
        let answer =
            query(&self.cluster.servers[self.from], &["CLUSTER", "GETKEYSINSLOT", &self.slot, "100"])?;
        check_reply(&answer)?;
        Ok(answer.lines().skip(1).filter(|line| !line.starts_with('$')).map(str::to_owned).collect())
    }

    /// Migrates one key, if it still exists.
    ///
    /// # Errors
    ///
    /// Fails if either master refuses.
    pub fn move_key(&self, key: &str) -> io::Result<()> {
        let Self { cluster, slot: _, from, to } = self;
        let address = cluster.servers[*to].address();
        let ip = address.ip().to_string();
        let port = address.port().to_string();
        let mut migrate = vec!["MIGRATE", &ip, &port, key, "0", MIGRATE_MILLIS];
        migrate
            .extend(password_of(&cluster.servers[*to]).into_iter().flat_map(|password| ["AUTH", password]));
        check_reply(&query(&cluster.servers[*from], &migrate)?)
    }

    /// Migrates all keys.
    ///
    /// # Errors
    ///
    /// Fails if either master refuses.
    pub fn move_all(&self) -> io::Result<()> {
        wait::try_until("all keys have been moved", || {
            let keys = self.keys()?;
            keys.iter().try_for_each(|key| self.move_key(key))?;
            Ok(keys.is_empty())
        })
    }

    /// Assigns the slot to the new master and informs all reachable nodes.
    ///
    /// # Errors
    ///
    /// Fails if either master refuses, as the old one does while it has keys in the slot.
    pub fn finish(self) -> io::Result<()> {
        let Self { cluster, slot, from, to } = self;
        let args = ["CLUSTER", "SETSLOT", &slot, "NODE", &cluster.ids[to]];
        ok(&cluster.servers[to], &args)?;
        ok(&cluster.servers[from], &args)?;
        for server in &cluster.servers {
            // Replicas reject this command. They and paused nodes learn of the change later.
            drop(query(server, &args));
        }
        Ok(())
    }
}
