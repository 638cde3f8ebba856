//! MongoDB in production.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use leasehold::config::DEFAULT_TTL;

use super::{Deployment, Failure, PASSWORD, Redundant, Role, addresses_of, fail_process};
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
        let write = doc! {"insert": "probe", "documents": [{}], "writeConcern": {"w": "majority"}};
        self.0.admin(DATABASE, write).map(drop)
    }

    fn ttl_for(&self, role: Role, failure: Failure) -> Duration {
        if role == Role::Leader && matches!(failure, Failure::Hung) { 2 * DEFAULT_TTL } else { DEFAULT_TTL }
    }
}
