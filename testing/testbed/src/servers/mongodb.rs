//! MongoDB for tests: a standalone server, a replica set or a sharded cluster. Clients log in with the role `readWrite`.

mod sharded;

use std::fmt::Display;
use std::fs::Permissions;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use mongodb::bson::Document;
pub use mongodb::bson::doc;

pub use self::sharded::Sharded;
use super::certificates::Certificates;
use super::{Recipe, Server, StartError, addresses, start_all};
use crate::wait;

/// The database of the user `locks`.
pub const DATABASE: &str = "leasehold";
const PASSWORD: &str = "mongo-secret";
const ADMINISTRATOR: &str = "root:root-secret@";
const SET: &str = "locks";
/// A new user waits for the initial sync of every member, which is slow on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(90);

/// The configuration of the servers. By default, it is that of one standalone server.
#[derive(Debug, Clone, Copy, Default)]
pub struct Config {
    /// The size of the replica set.
    pub members: usize,
    /// Whether its last member is an arbiter.
    pub has_arbiter: bool,
    /// Whether elections take one second instead of ten, for tests with short leases.
    pub has_quick_elections: bool,
    /// Whether the server also accepts TLS.
    pub has_tls: bool,
}

/// Running servers.
#[derive(Debug)]
pub struct MongoDb {
    /// The `mongod` processes.
    pub servers: Vec<Server>,
    /// How many of them have data. They come first.
    with_data: i32,
}

impl MongoDb {
    /// Starts a replica set of one member.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn one_member() -> Result<Self, StartError> {
        Self::start(Config { members: 1, ..Config::default() })
    }

    /// Starts the servers, and creates the users.
    ///
    /// # Errors
    ///
    /// Fails if MongoDB is not installed or does not start.
    pub fn start(config: Config) -> Result<Self, StartError> {
        let servers = start_all(vec![config; config.members.max(1)], Server::start)?;
        let first = servers[0].address();
        let with_data = i32::try_from(servers.len()).unwrap_or(1) - i32::from(config.has_arbiter);
        let this = Self { servers, with_data };
        if config.members > 0 {
            let member = |(id, server): (i32, &Server)| {
                doc! {"_id": id, "host": server.address().to_string(), "arbiterOnly": id >= with_data}
            };
            let members: Vec<_> = (0..).zip(&this.servers).map(member).collect();
            let quick = doc! {"electionTimeoutMillis": 1000, "heartbeatIntervalMillis": 250, "catchUpTimeoutMillis": 1000};
            let settings = if config.has_quick_elections {
                quick
            } else {
                doc! {}
            };
            run(
                first,
                "",
                "admin",
                doc! {"replSetInitiate": {"_id": SET, "members": members, "settings": settings}},
            )?;
        }
        create_root(this.servers[this.primary()?].address())?;
        this.add_user("locks", PASSWORD, "readWrite")?;
        Ok(this)
    }

    /// Creates a user of [`DATABASE`].
    ///
    /// # Errors
    ///
    /// Fails if it exists.
    pub fn add_user(&self, name: &str, password: &str, role: &str) -> io::Result<()> {
        let everywhere = doc! {"w": self.with_data};
        self.admin(
            DATABASE,
            doc! {"createUser": name, "pwd": password, "roles": [role], "writeConcern": everywhere},
        )
        .map(drop)
    }

    /// Runs a command on the primary, as an administrator.
    ///
    /// # Errors
    ///
    /// Fails if there is no primary, or it refuses.
    pub fn admin(&self, database: &str, command: Document) -> io::Result<Document> {
        run(self.servers[self.primary()?].address(), ADMINISTRATOR, database, command)
    }

    /// Waits until a running server accepts writes, and returns its index.
    ///
    /// # Errors
    ///
    /// Fails if none does.
    pub fn primary(&self) -> io::Result<usize> {
        let mut found = None;
        wait::try_until("there is a primary", || {
            found = self.servers.iter().position(is_primary);
            Ok(found.is_some())
        })?;
        Ok(found.unwrap_or_default())
    }

    /// Returns the store URL.
    #[must_use]
    pub fn url(&self) -> String {
        self.url_at(addresses(&self.servers))
    }

    /// Returns the store URL for other addresses. For one server, that may be a proxy's.
    #[must_use]
    pub fn url_at(&self, addresses: impl Display) -> String {
        self.url_as(&format!("locks:{PASSWORD}"), addresses)
    }

    /// Like [`url_at`](Self::url_at), for another login.
    #[must_use]
    pub fn url_as(&self, login: &str, addresses: impl Display) -> String {
        let option = if self.servers.len() == 1 {
            "directConnection=true".to_owned()
        } else {
            format!("replicaSet={SET}")
        };
        format!("mongodb://{login}@{addresses}/{DATABASE}?{option}")
    }
}

impl Recipe for Config {
    fn tool(&self) -> &'static str {
        "mongod"
    }

    fn command(&self, program: &Path, folder: &Path, port: u16) -> io::Result<Command> {
        std::fs::create_dir_all(folder.join("data"))?;
        let mut command = Command::new(program);
        command.args(["--dbpath=data", "--bind_ip=127.0.0.1", "--nounixsocket", "--auth", "--quiet"]);
        // The default is half of the machine's memory.
        command.arg("--wiredTigerCacheSizeGB=0.25").arg(format!("--port={port}")).current_dir(folder);
        if self.members > 0 {
            command.arg(write_key(folder)?).args(["--replSet", SET]);
        }
        if self.has_tls {
            let files = Certificates::of(folder);
            files.make()?;
            std::fs::write(
                folder.join("both.pem"),
                [std::fs::read(files.certificate)?, std::fs::read(files.key)?].concat(),
            )?;
            command.args(["--tlsMode=allowTLS", "--tlsCertificateKeyFile=both.pem", "--tlsCAFile=ca.pem"]);
            command.arg("--tlsAllowConnectionsWithoutCertificates");
        }
        Ok(command)
    }

    fn is_ready(&self, _folder: &Path, port: u16) -> bool {
        let address = (Ipv4Addr::LOCALHOST, port).into();
        TcpStream::connect(address).is_ok() && run(address, "", "admin", doc! {"hello": 1}).is_ok()
    }
}

/// Writes the key with which servers log in to each other, and returns the argument that names it.
fn write_key(folder: &Path) -> io::Result<&'static str> {
    std::fs::write(folder.join("members.key"), "c2VjcmV0IG9mIHRoZSBtZW1iZXJz")?;
    std::fs::set_permissions(folder.join("members.key"), Permissions::from_mode(0o600))?;
    Ok("--keyFile=members.key")
}

/// Creates the administrator. Until there is a user, a client on loopback may create one.
fn create_root(address: SocketAddr) -> io::Result<()> {
    let root =
        doc! {"createUser": "root", "pwd": "root-secret", "roles": ["root"], "mechanisms": ["SCRAM-SHA-1"]};
    run(address, "", "admin", root).map(drop)
}

fn is_primary(server: &Server) -> bool {
    let hello = || run(server.address(), "", "admin", doc! {"hello": 1});
    server.is_awake() && hello().is_ok_and(|hello| hello.get_bool("isWritablePrimary").is_ok_and(|is| is))
}

/// Runs a command on one server. It has its own thread, because the caller may be in a runtime.
fn run(address: SocketAddr, login: &str, database: &str, command: Document) -> io::Result<Document> {
    let name = command.keys().next().cloned().unwrap_or_default();
    let request = async {
        let url =
            format!("mongodb://{login}{address}/admin?directConnection=true&serverSelectionTimeoutMS=20000");
        mongodb::Client::with_uri_str(url).await?.database(database).run_command(command).await
    };
    let block = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let reply = runtime.block_on(async { tokio::time::timeout(TIMEOUT, request).await });
        reply
            .map_err(|_| io::Error::other(format!("{name} has timed out on {address}")))?
            .map_err(io::Error::other)
    };
    std::thread::scope(|scope| scope.spawn(block).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
