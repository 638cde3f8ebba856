//! PostgreSQL, MariaDB and MySQL in production.

use std::any::Any;
use std::io;
use std::net::SocketAddr;

use async_trait::async_trait;
use sqlx::ConnectOptions as _;
use sqlx::mysql::{MySqlConnectOptions, MySqlDatabaseError};
use tokio_postgres::error::SqlState;

use super::{Deployment, Failure, Limited, PASSWORD, Redundant, Role};
use crate::BoxError;
use crate::faults::proxy::{Mode, Proxy};
use crate::servers::database::Database;
use crate::servers::mysql::{self, Mysqld};
use crate::servers::postgres::{self, Postgres};
use crate::servers::{Server, StartError};

/// MySQL's `ER_CON_COUNT_ERROR`.
const TOO_MANY_CONNECTIONS: u16 = 1040;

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

    /// Opens a connection. Returns `None` if the server has too many.
    async fn connect(&self) -> Result<Option<Box<dyn Any>>, BoxError> {
        let (host, port) = (self.server.address().ip().to_string(), self.server.address().port());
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

    fn set_password(&mut self, password: &str) -> io::Result<()> {
        match self.database {
            Database::Postgres => {
                postgres::query(&self.server, &format!("ALTER ROLE locks PASSWORD '{password}'"))
            }
            Database::MariaDb | Database::MySql => {
                let alter = |host| format!("ALTER USER locks@'{host}' IDENTIFIED BY '{password}';");
                mysql::query(&self.server, &["localhost", "127.0.0.1", "%"].map(alter).concat())
            }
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
