//! MongoDB in production.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use leasehold::config::DEFAULT_TTL;
use leasehold_testbed::wait;

use super::{
    Deployment, Exhaustible, Failure, PASSWORD, Redundant, Returning, Role, Switchable, addresses_of,
    fail_process, restart_dead,
};
use crate::servers::StartError;
use crate::servers::mongodb::{self, DATABASE, doc};

/// A replica set with the default timeouts.
#[derive(Debug)]
pub struct MongoDb(mongodb::MongoDb);

impl MongoDb {
    /// Starts the members.
    ///
    /// # Errors
    ///
    /// Fails if MongoDB is not installed or the set does not form.
    pub fn start(members: usize) -> Result<Self, StartError> {
        let mut this =
            Self(mongodb::MongoDb::start(mongodb::Config { members, ..mongodb::Config::default() })?);
        this.set_password(PASSWORD)?;
        Ok(this)
    }

    /// Like [`start`](Self::start), and gives the user every right.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn for_administrator(members: usize) -> Result<Self, StartError> {
        let this = Self::start(members)?;
        this.0.admin(
            DATABASE,
            doc! {"grantRolesToUser": "locks", "roles": [{"role": "root", "db": "admin"}]},
        )?;
        Ok(this)
    }

    /// Waits until a majority acknowledges a write.
    fn write_to_majority(&self) -> io::Result<()> {
        let write = doc! {"insert": "probe", "documents": [{}], "writeConcern": {"w": "majority"}};
        self.0.admin(DATABASE, write).map(drop)
    }

    /// Does what Atlas does when a disk is nearly full. A `mongod` whose disk is really full exits.
    fn block_writes(&self, is_blocked: bool) -> io::Result<()> {
        let command =
            doc! {"setUserWriteBlockMode": 1, "global": is_blocked, "reason": "DiskUseThresholdExceeded"};
        self.0.admin("admin", command).map(drop)
    }
}

impl Deployment for MongoDb {
    fn addresses(&self) -> Vec<SocketAddr> {
        addresses_of(&self.0.servers)
    }

    fn url(&self, addresses: &str) -> String {
        self.0.url_as("locks", addresses)
    }

    /// A new password alone ends no login, so this replaces the user.
    fn set_password(&mut self, password: &str) -> io::Result<()> {
        self.0.admin(DATABASE, doc! {"dropUser": "locks"})?;
        self.0.add_user("locks", password, "readWrite")
    }
}

impl Redundant for MongoDb {
    fn fail(&mut self, role: Role, failure: Failure) -> io::Result<()> {
        let member = (self.0.primary()? + usize::from(role == Role::Member)) % self.0.servers.len();
        fail_process(&mut self.0.servers[member], failure)?;
        // A new primary has no majority until the other member stops reading from a hung one, some 7 s later.
        self.write_to_majority()
    }

    fn ttl_for(&self, role: Role, failure: Failure) -> Duration {
        if role == Role::Leader && matches!(failure, Failure::Hung) { 2 * DEFAULT_TTL } else { DEFAULT_TTL }
    }
}

impl Switchable for MongoDb {
    fn switch_over(&mut self) -> io::Result<()> {
        let old = self.0.primary()?;
        self.0.admin("admin", doc! {"replSetStepDown": 60})?;
        wait::try_until("another member is the primary", || Ok(self.0.primary()? != old))?;
        self.write_to_majority()
    }
}

impl Returning for MongoDb {
    fn lose_primary(&mut self) -> io::Result<()> {
        self.fail(Role::Leader, Failure::Refusing)
    }

    fn bring_back(&mut self) -> Result<(), StartError> {
        restart_dead(&mut self.0.servers)
    }
}

impl Exhaustible for MongoDb {
    fn exhaust(&mut self) -> io::Result<()> {
        self.block_writes(true)
    }

    fn make_room(&mut self) -> io::Result<()> {
        self.block_writes(false)
    }
}

/// A sharded cluster with two routers.
#[derive(Debug)]
pub struct Sharded(mongodb::Sharded);

impl Sharded {
    /// Starts the servers.
    ///
    /// # Errors
    ///
    /// Fails if MongoDB is not installed or the cluster does not form.
    pub fn start() -> Result<Self, StartError> {
        let mut this = Self(mongodb::Sharded::start()?);
        this.set_password(PASSWORD)?;
        Ok(this)
    }
}

impl Deployment for Sharded {
    fn addresses(&self) -> Vec<SocketAddr> {
        addresses_of(&self.0.routers)
    }

    fn url(&self, addresses: &str) -> String {
        mongodb::Sharded::url_as("locks", addresses)
    }

    fn set_password(&mut self, password: &str) -> io::Result<()> {
        self.0.admin(DATABASE, doc! {"dropUser": "locks"})?;
        self.0.add_user("locks", password, "readWrite")
    }
}

impl Redundant for Sharded {
    fn fail(&mut self, role: Role, failure: Failure) -> io::Result<()> {
        match role {
            Role::Member => fail_process(&mut self.0.routers[0], failure),
            Role::Leader => Err(io::Error::other("no router leads")),
        }
    }
}
