//! A single server of any kind, or an SQLite file, for many concurrent clients.

use std::io;
use std::path::PathBuf;

use clap::ValueEnum;

use crate::servers::consensus::{Consensus, ConsensusKind};
use crate::servers::database::Database;
use crate::servers::kubernetes::Kubernetes;
use crate::servers::mongodb::{DATABASE, MongoDb, doc};
use crate::servers::redis::{Redis, query, url};
use crate::servers::{Server, StartError, mysql, postgres};

/// The stores that need at most one server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    /// An SQLite file.
    Sqlite,
    /// A Redis.
    Redis,
    /// An etcd, whose minimum lease is two seconds.
    Etcd,
    /// A ZooKeeper.
    Zookeeper,
    /// A PostgreSQL.
    Postgres,
    /// A MariaDB.
    Mariadb,
    /// A MySQL.
    Mysql,
    /// A Kubernetes API server, which has only exclusive locks.
    Kubernetes,
    /// A MongoDB replica set of one.
    Mongodb,
}

/// A running store.
#[derive(Debug)]
pub enum Standalone {
    /// An SQLite file in a temporary directory.
    File(PathBuf, tempfile::TempDir),
    /// One Redis.
    Redis(Server),
    /// A single etcd or ZooKeeper server.
    Consensus(Consensus),
    /// A database.
    Database(Database, Server),
    /// An API server.
    Kubernetes(Box<Kubernetes>),
    /// One MongoDB.
    MongoDb(MongoDb),
}

impl Standalone {
    /// Starts a store sized for `processes` client processes.
    ///
    /// # Errors
    ///
    /// Fails if the server is not installed or does not start.
    pub fn open(kind: Kind, processes: u32) -> Result<Self, StartError> {
        // Each process has a few connections. PostgreSQL's default limit of 100 is enough for 16.
        let connections = format!("max_connections = {}", processes * 6);
        let more: &[&str] = if processes > 16 { &[&connections] } else { &[] };
        let database = |database: Database| -> Result<Self, StartError> {
            Ok(Self::Database(database, database.start(more, false)?))
        };
        match kind {
            Kind::Sqlite => {
                let folder = tempfile::tempdir()?;
                Ok(Self::File(folder.path().join("locks.db"), folder))
            }
            Kind::Redis => Redis::default().start().map(Self::Redis),
            Kind::Etcd => Consensus::start(ConsensusKind::Etcd, 1).map(Self::Consensus),
            Kind::Zookeeper => Consensus::for_many_hosts(ConsensusKind::ZooKeeper).map(Self::Consensus),
            Kind::Postgres => database(Database::Postgres),
            Kind::Mariadb => database(Database::MariaDb),
            Kind::Mysql => database(Database::MySql),
            Kind::Kubernetes => Kubernetes::start().map(Box::new).map(Self::Kubernetes),
            Kind::Mongodb => MongoDb::one_member().map(Self::MongoDb),
        }
    }

    /// The URL of the store.
    #[must_use]
    pub fn url(&self) -> String {
        match self {
            Self::File(path, _) => format!("sqlite:{}", path.display()),
            Self::Redis(server) => url(server),
            Self::Consensus(cluster) => cluster.url(),
            Self::Database(database, server) => database.url(server.address()),
            Self::Kubernetes(cluster) => cluster.url(),
            Self::MongoDb(set) => set.url(),
        }
    }

    /// Counts all stored keys, nodes or rows.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond.
    pub fn count_entries(&self) -> io::Result<u64> {
        let number = |text: &str| {
            let digits: String = text.chars().filter(char::is_ascii_digit).collect();
            digits.parse().map_err(|_| io::Error::other(format!("no number: {text}")))
        };
        match self {
            Self::File(path, _) => count_rows_in_file(path).map_err(io::Error::other),
            Self::Redis(server) => number(&query(server, &["DBSIZE"])?),
            Self::Consensus(Consensus::Etcd(members)) => {
                // This range covers all keys.
                let range = r#"{"key": "AA==", "range_end": "AA==", "count_only": true}"#;
                let reply = members.query(0, "/v3/kv/range", range)?;
                number(reply["count"].as_str().unwrap_or("0"))
            }
            Self::Consensus(Consensus::ZooKeeper(ensemble)) => {
                let reply = ensemble.query(0, "mntr")?;
                number(reply.lines().find_map(|line| line.strip_prefix("zk_znode_count")).unwrap_or(""))
            }
            Self::Kubernetes(cluster) => {
                Ok(cluster.leases("GET", "", "")?["items"].as_array().map_or(0, Vec::len) as u64)
            }
            Self::MongoDb(set) => {
                let counted = set.admin(DATABASE, doc! {"count": "leasehold"})?;
                number(&counted.get("n").map(ToString::to_string).unwrap_or_default())
            }
            Self::Database(Database::Postgres, server) => number(&postgres::query(server, &rows())?),
            Self::Database(Database::MariaDb | Database::MySql, server) => {
                number(&mysql::query(server, &rows())?)
            }
        }
    }
}

/// The tables that grow with use.
const TABLES: [&str; 5] = ["name", "claim", "ended", "mark", "record"];

fn rows() -> String {
    let counts = TABLES.map(|table| format!("(SELECT count(*) FROM leasehold_{table})"));
    format!("SELECT {}", counts.join(" + "))
}

fn count_rows_in_file(path: &PathBuf) -> rusqlite::Result<u64> {
    let connection = rusqlite::Connection::open(path)?;
    let mut tables = connection.prepare("SELECT name FROM sqlite_schema WHERE type = 'table'")?;
    let tables: Vec<String> = tables.query_map([], |row| row.get(0))?.collect::<Result<_, _>>()?;
    let mut rows = 0;
    for table in tables {
        let sql = format!("SELECT count(*) FROM \"{table}\"");
        rows += connection.query_row(&sql, [], |row| row.get::<_, i64>(0))?.unsigned_abs();
    }
    Ok(rows)
}
