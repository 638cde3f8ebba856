//! A sharded MongoDB: two routers, and a config server that is also the first shard.

use std::fmt::Display;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use mongodb::bson::Document;

use super::{ADMINISTRATOR, Config, DATABASE, PASSWORD, create_root, doc, is_primary, run, write_key};
use crate::servers::{Recipe, Server, StartError, addresses, clock, locate, start_all};
use crate::wait;

/// Running servers. Each router has a [`FakeClock`](clock::FakeClock).
#[derive(Debug)]
pub struct Sharded {
    /// The `mongos` processes.
    pub routers: Vec<Server>,
    /// The `mongod` processes, each a replica set of its own.
    shards: Vec<Server>,
}

impl Sharded {
    /// Starts the servers, and creates the users.
    ///
    /// # Errors
    ///
    /// Fails if MongoDB is not installed or does not start.
    pub fn start() -> Result<Self, StartError> {
        let shard = Shard { role: "--configsvr", set: "first" }.start()?;
        let router = Router { config_server: shard.address(), clock: clock::library()? };
        let routers = start_all(vec![router; 2], Server::start)?;
        create_root(routers[0].address())?;
        let this = Self { routers, shards: vec![shard] };
        this.admin("admin", doc! {"transitionFromDedicatedConfigServer": 1})?;
        this.add_user("locks", PASSWORD, "readWrite")?;
        Ok(this)
    }

    /// Adds a second shard.
    ///
    /// # Errors
    ///
    /// Fails if it does not start, or there is one.
    pub fn add_shard(&mut self) -> Result<(), StartError> {
        let shard = Shard { role: "--shardsvr", set: "second" }.start()?;
        self.admin("admin", doc! {"addShard": format!("second/{}", shard.address())})?;
        self.shards.push(shard);
        Ok(())
    }

    /// Creates a user of [`DATABASE`], and makes the routers forget any earlier one of that name.
    ///
    /// # Errors
    ///
    /// Fails if it exists.
    pub fn add_user(&self, name: &str, password: &str, role: &str) -> io::Result<()> {
        self.admin(DATABASE, doc! {"createUser": name, "pwd": password, "roles": [role]})?;
        self.awake_routers().try_for_each(|router| {
            run(router, ADMINISTRATOR, "admin", doc! {"invalidateUserCache": 1}).map(drop)
        })
    }

    /// Runs a command on a router, as an administrator.
    ///
    /// # Errors
    ///
    /// Fails if there is no router, or it refuses.
    pub fn admin(&self, database: &str, command: Document) -> io::Result<Document> {
        let router = self.awake_routers().next().ok_or_else(|| io::Error::other("no router is running"))?;
        run(router, ADMINISTRATOR, database, command)
    }

    fn awake_routers(&self) -> impl Iterator<Item = SocketAddr> {
        self.routers.iter().filter(|router| router.is_awake()).map(Server::address)
    }

    /// Returns the store URL.
    #[must_use]
    pub fn url(&self) -> String {
        Self::url_at(addresses(&self.routers))
    }

    /// Returns the store URL for some of the routers.
    #[must_use]
    pub fn url_at(addresses: impl Display) -> String {
        Self::url_as(&format!("locks:{PASSWORD}"), addresses)
    }

    /// Like [`url_at`](Self::url_at), for another login.
    #[must_use]
    pub fn url_as(login: &str, addresses: impl Display) -> String {
        format!("mongodb://{login}@{addresses}/{DATABASE}?authSource={DATABASE}")
    }
}

#[derive(Clone, Copy)]
struct Shard {
    role: &'static str,
    set: &'static str,
}

impl Shard {
    fn start(self) -> Result<Server, StartError> {
        let server = Server::start(self)?;
        let members = [doc! {"_id": 0, "host": server.address().to_string()}];
        run(
            server.address(),
            "",
            "admin",
            doc! {"replSetInitiate": {"_id": self.set, "members": members.to_vec()}},
        )?;
        wait::try_until("the shard has a primary", || Ok(is_primary(&server)))?;
        Ok(server)
    }
}

impl Recipe for Shard {
    fn tool(&self) -> &'static str {
        "mongod"
    }

    fn command(&self, program: &Path, folder: &Path, port: u16) -> io::Result<Command> {
        let mut command = Config::default().command(program, folder, port)?;
        command.arg(write_key(folder)?).args([self.role, "--replSet", self.set]);
        Ok(command)
    }

    fn is_ready(&self, folder: &Path, port: u16) -> bool {
        Config::default().is_ready(folder, port)
    }
}

#[derive(Clone)]
struct Router {
    config_server: SocketAddr,
    clock: PathBuf,
}

impl Recipe for Router {
    /// `mongos` comes with it.
    fn tool(&self) -> &'static str {
        "mongod"
    }

    fn command(&self, program: &Path, folder: &Path, port: u16) -> io::Result<Command> {
        let mut command = Command::new(locate::beside(program, "mongos")?);
        command.args(["--bind_ip=127.0.0.1", "--nounixsocket", "--quiet"]).arg(write_key(folder)?);
        command.arg(format!("--configdb=first/{}", self.config_server));
        command.arg(format!("--port={port}")).current_dir(folder);
        clock::install(&mut command, &self.clock, folder)?;
        Ok(command)
    }

    fn is_ready(&self, folder: &Path, port: u16) -> bool {
        Config::default().is_ready(folder, port)
    }
}
