//! PostgreSQL, MariaDB and MySQL in production.

use std::any::Any;
use std::io;
use std::net::SocketAddr;

use async_trait::async_trait;
use sqlx::ConnectOptions as _;
use sqlx::mysql::{MySqlConnectOptions, MySqlDatabaseError};
use tokio_postgres::error::SqlState;

use super::{Deployment, Exhaustible, Failure, Limited, PASSWORD, Redundant, Returning, Role, Switchable};
use crate::BoxError;
use crate::faults::proxy::{Mode, Proxy};
use crate::servers::database::{Database, Follower};
use crate::servers::mysql::{self, Flavor, Mysqld};
use crate::servers::postgres::{self, Postgres};
use crate::servers::replica::Replica;
use crate::servers::standby::Standby;
use crate::servers::{Server, StartError};

/// MySQL's `ER_CON_COUNT_ERROR`.
const TOO_MANY_CONNECTIONS: u16 = 1040;
/// The tables that grow, without their prefix.
const TABLES: [&str; 5] = ["name", "claim", "ended", "mark", "record"];

/// One server.
#[derive(Debug)]
pub struct Sql {
    database: Database,
    server: Server,
}

/// One server with two addresses, as behind two load balancers.
#[derive(Debug)]
pub struct TwoRoutes {
    sql: Sql,
    /// The route that fails.
    proxy: Option<Proxy>,
    proxy_address: SocketAddr,
    /// A read-only server to which that route has been switched.
    read_only: Option<Sql>,
}

/// A primary and its replica, both in the URL.
#[derive(Debug)]
pub struct Replicated {
    primary: Sql,
    replica: Follower,
    user: User,
}

/// The rights of the user `locks`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum User {
    /// It owns one database.
    Ordinary,
    /// It has all privileges.
    Administrator,
}

impl Sql {
    /// Starts it.
    ///
    /// # Errors
    ///
    /// Fails if the server is not installed or does not start.
    pub fn start(database: Database) -> Result<Self, StartError> {
        let server = match database {
            Database::Postgres => Postgres::default().start(),
            Database::MariaDb => Mysqld::mariadb().start(),
            Database::MySql => Mysqld::mysql().start(),
        }?;
        Self::on(database, server)
    }

    fn on(database: Database, server: Server) -> Result<Self, StartError> {
        let mut sql = Self { database, server };
        sql.set_password(PASSWORD)?;
        Ok(sql)
    }

    fn make_read_only(&self) -> io::Result<()> {
        match self.database {
            Database::Postgres => {
                postgres::query(&self.server, "ALTER ROLE locks SET default_transaction_read_only = on")
            }
            Database::MariaDb | Database::MySql => mysql::query(&self.server, "SET GLOBAL read_only = on"),
        }
        .map(drop)
    }

    fn for_each_table(&self, statement: impl Fn(&str) -> String) -> io::Result<()> {
        let query = if self.database == Database::Postgres { postgres::query } else { mysql::query };
        TABLES.into_iter().try_for_each(|table| query(&self.server, &statement(table)).map(drop))
    }

    /// Opens a connection. Returns `None` if the server has too many.
    async fn connect(&self) -> Result<Option<Box<dyn Any>>, BoxError> {
        let host = self.server.address().ip().to_string();
        let port = self.server.address().port();
        if self.database == Database::Postgres {
            let mut config = tokio_postgres::Config::new();
            config.host(host).port(port).user("locks").password(PASSWORD);
            return match config.connect(tokio_postgres::NoTls).await {
                Ok(connection) => Ok(Some(Box::new(connection))),
                Err(error) if error.code() == Some(&SqlState::TOO_MANY_CONNECTIONS) => Ok(None),
                Err(error) => Err(error.into()),
            };
        }
        let options = MySqlConnectOptions::new().host(&host).port(port).username("locks").password(PASSWORD);
        let number = |error: &sqlx::Error| {
            Some(error.as_database_error()?.try_downcast_ref::<MySqlDatabaseError>()?.number())
        };
        match options.connect().await {
            Ok(connection) => Ok(Some(Box::new(connection))),
            Err(error) if number(&error) == Some(TOO_MANY_CONNECTIONS) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

impl Deployment for Sql {
    fn addresses(&self) -> Vec<SocketAddr> {
        vec![self.server.address()]
    }

    fn url(&self, addresses: &str) -> String {
        let scheme = if self.database == Database::Postgres { "postgres" } else { "mysql" };
        format!("{scheme}://locks@{addresses}/locks")
    }

    fn behind_dead_address(&self, dead: SocketAddr) -> Vec<SocketAddr> {
        vec![dead, self.server.address()]
    }

    fn set_password(&mut self, password: &str) -> io::Result<()> {
        match self.database {
            Database::Postgres => {
                postgres::query(&self.server, &format!("ALTER ROLE locks PASSWORD '{password}'"))
            }
            Database::MariaDb | Database::MySql => mysql::query(&self.server, &alter_password(password)),
        }?;
        self.database.end_sessions(&self.server)
    }
}

#[async_trait(?Send)]
impl Limited for Sql {
    async fn fill(&self) -> Result<Box<dyn Any>, BoxError> {
        let mut connections = Vec::new();
        while let Some(connection) = self.connect().await? {
            connections.push(connection);
        }
        Ok(Box::new(connections))
    }
}

/// Triggers give each new row the error of a full disk. A real one would still take rows into the gaps of its pages.
impl Exhaustible for Sql {
    fn exhaust(&mut self) -> io::Result<()> {
        let action = if self.database == Database::Postgres {
            let function = "CREATE FUNCTION no_room() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                RAISE disk_full USING MESSAGE = 'could not extend file: No space left on device'; END $$";
            postgres::query(&self.server, function)?;
            "EXECUTE FUNCTION no_room()"
        } else {
            "SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1114, MESSAGE_TEXT = 'The table is full'"
        };
        self.for_each_table(|table| {
            format!("CREATE TRIGGER full_{table} AFTER INSERT ON leasehold_{table} FOR EACH ROW {action}")
        })
    }

    fn make_room(&mut self) -> io::Result<()> {
        if self.database == Database::Postgres {
            return self.for_each_table(|table| format!("DROP TRIGGER full_{table} ON leasehold_{table}"));
        }
        self.for_each_table(|table| format!("DROP TRIGGER full_{table}"))
    }
}

impl Replicated {
    /// Starts it.
    ///
    /// # Errors
    ///
    /// Fails if a server is not installed or does not start.
    pub fn start(database: Database, user: User) -> Result<Self, StartError> {
        let flavor = match database {
            Database::Postgres => return Self::start_postgres(user),
            Database::MariaDb => Flavor::MariaDb,
            Database::MySql => Flavor::MySql,
        };
        // As the guide advises, each server boots read-only.
        let server = Mysqld::new(flavor).with_replication().line("read-only = on").start()?;
        mysql::query(&server, "SET GLOBAL read_only = off")?;
        let primary = Sql::on(database, server)?;
        if user == User::Administrator {
            mysql::query(
                &primary.server,
                "GRANT ALL ON *.* TO locks@localhost, locks@'127.0.0.1', locks@'%'",
            )?;
        }
        let replica = Replica::start(Mysqld::new(flavor), &primary.server)?;
        replica.wait_until_caught_up(&primary.server)?;
        Ok(Self { primary, replica: Follower::Mysqld(replica), user })
    }

    fn start_postgres(user: User) -> Result<Self, StartError> {
        let primary = Sql::start(Database::Postgres)?;
        if user == User::Administrator {
            postgres::query(&primary.server, "ALTER ROLE locks SUPERUSER")?;
        }
        let replica = Follower::Postgres(Standby::start(&primary.server)?);
        Ok(Self { primary, replica, user })
    }

    /// Turns `read_only` off on both MariaDB or MySQL servers, as it is by default.
    ///
    /// # Errors
    ///
    /// Fails if a server does not respond.
    pub fn make_both_writable(&self) -> io::Result<()> {
        let (Follower::Postgres(Standby { server }) | Follower::Mysqld(Replica { server })) = &self.replica;
        mysql::query(&self.primary.server, "SET GLOBAL read_only = off")?;
        mysql::query(server, "SET GLOBAL read_only = off").map(drop)
    }

    /// Returns whether the former primary has written nothing of its own, and waits until it has caught up if it follows.
    ///
    /// # Errors
    ///
    /// Fails if a server does not respond, or if replication has stopped.
    pub fn is_consistent(&self) -> io::Result<bool> {
        let primary = &self.primary.server;
        match &self.replica {
            Follower::Postgres(old) if self.user == User::Administrator => {
                // Transactions that were open at the reload have had a few seconds to end.
                let has_stopped = "SELECT to_timestamp(max(renewed) / 1e6) < pg_conf_load_time() + interval '5 s' \
                                   FROM leasehold_claim";
                Ok(postgres::query(&old.server, has_stopped)? == "t")
            }
            Follower::Postgres(standby) => standby.wait_until_caught_up(primary).map(|()| true),
            Follower::Mysqld(replica) => {
                replica.wait_until_caught_up(primary)?;
                Ok(!replica.has_diverged_from(primary)?)
            }
        }
    }
}

impl Deployment for Replicated {
    fn addresses(&self) -> Vec<SocketAddr> {
        let (Follower::Postgres(Standby { server }) | Follower::Mysqld(Replica { server })) = &self.replica;
        vec![self.primary.server.address(), server.address()]
    }

    fn url(&self, addresses: &str) -> String {
        self.primary.url(addresses)
    }

    fn set_password(&mut self, password: &str) -> io::Result<()> {
        self.primary.set_password(password)
    }
}

impl Switchable for Replicated {
    fn switch_over(&mut self) -> io::Result<()> {
        let primary = &mut self.primary.server;
        match &mut self.replica {
            // A shutdown treats all users alike, so an administrator meets the other procedure.
            Follower::Postgres(standby) if self.user == User::Administrator => {
                standby.take_over_from_read_only(primary)
            }
            Follower::Postgres(standby) => standby.switch_with(primary),
            Follower::Mysqld(replica) => replica.switch_with(primary),
        }
    }
}

impl Returning for Replicated {
    fn lose_primary(&mut self) -> io::Result<()> {
        let primary = &mut self.primary.server;
        match &mut self.replica {
            Follower::Postgres(standby) => {
                standby.wait_until_caught_up(primary)?;
                primary.kill();
                standby.promote()?;
                std::mem::swap(&mut standby.server, primary);
            }
            Follower::Mysqld(replica) => {
                replica.wait_until_caught_up(primary)?;
                primary.kill();
                replica.promote()?;
                std::mem::swap(&mut replica.server, primary);
            }
        }
        Ok(())
    }

    fn bring_back(&mut self) -> Result<(), StartError> {
        let (Follower::Postgres(Standby { server }) | Follower::Mysqld(Replica { server })) =
            &mut self.replica;
        server.restart()?;
        if self.primary.database != Database::Postgres {
            // Each start resets the password.
            mysql::query(server, &format!("SET sql_log_bin = 0; {}", alter_password(PASSWORD)))?;
        }
        Ok(())
    }
}

/// Returns the statements that set the password on MariaDB or MySQL.
fn alter_password(password: &str) -> String {
    let alter = |host| format!("ALTER USER locks@'{host}' IDENTIFIED BY '{password}';");
    ["localhost", "127.0.0.1", "%"].map(alter).concat()
}

impl TwoRoutes {
    /// Starts it.
    ///
    /// # Errors
    ///
    /// Fails if the server is not installed or does not start.
    pub fn start(database: Database) -> Result<Self, StartError> {
        let sql = Sql::start(database)?;
        let proxy = Proxy::start(sql.server.address(), 0)?;
        Ok(Self { sql, proxy_address: proxy.address(), proxy: Some(proxy), read_only: None })
    }
}

impl Deployment for TwoRoutes {
    fn addresses(&self) -> Vec<SocketAddr> {
        vec![self.proxy_address, self.sql.server.address()]
    }

    fn url(&self, addresses: &str) -> String {
        self.sql.url(addresses)
    }

    fn set_password(&mut self, password: &str) -> io::Result<()> {
        self.sql.set_password(password)
    }
}

impl Redundant for TwoRoutes {
    fn fail(&mut self, _role: Role, failure: Failure) -> io::Result<()> {
        let proxy = self.proxy.as_ref().ok_or(io::ErrorKind::NotConnected)?;
        match failure {
            Failure::Hung => proxy.set(Mode::Freeze),
            Failure::Refusing => self.proxy = None,
            Failure::WithoutQuorum => {
                let other = Sql::start(self.sql.database).map_err(io::Error::other)?;
                other.make_read_only()?;
                proxy.redirect_to(self.read_only.insert(other).server.address());
            }
        }
        Ok(())
    }
}
