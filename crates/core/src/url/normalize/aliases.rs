//! Other clients' names for the URL schemes.

use crate::url::redact::is_quotable;
use crate::url::{Scheme, UrlError};

/// SQLAlchemy's drivers. Any other suffix may change the meaning, as in `mysql+srv`, so it is refused.
const POSTGRES_DRIVERS: [&str; 7] =
    ["psycopg", "psycopg_async", "psycopg2", "psycopg2cffi", "asyncpg", "pg8000", "pygresql"];
const MYSQL_DRIVERS: [&str; 7] =
    ["pymysql", "mysqldb", "mysqlconnector", "mariadbconnector", "aiomysql", "asyncmy", "cymysql"];

/// Looks up a scheme by its name or an alias, in lower case.
pub(super) fn resolve(name: &str) -> Option<Scheme> {
    if let Some(scheme) = Scheme::from_name(name) {
        return Some(scheme);
    }
    // Valkey and Tair have the topologies of Redis.
    let name = name.replacen("valkey", "redis", 1).replacen("tair", "redis", 1);
    match name.split_once('+') {
        Some(("postgres" | "postgresql", driver)) if POSTGRES_DRIVERS.contains(&driver) => {
            return Some(Scheme::Postgres);
        }
        Some((base @ ("mysql" | "mariadb"), driver)) if MYSQL_DRIVERS.contains(&driver) => {
            return Scheme::from_name(base);
        }
        _ => {}
    }
    match name.as_str() {
        "postgis" | "pgsql" => Some(Scheme::Postgres),
        "mysql2" | "trilogy" => Some(Scheme::Mysql),
        "k8s" => Some(Scheme::Kubernetes),
        "zk" => Some(Scheme::Zookeeper),
        "unix" | "redis-socket" | "redis+socket" => Some(Scheme::RedisUnix),
        "redis-sentinel" => Some(Scheme::RedisSentinel),
        "rediss-sentinel" => Some(Scheme::RedissSentinel),
        "redis+ssl" | "redis+tls" => Some(Scheme::Rediss),
        other => Scheme::from_name(other),
    }
}

/// Lists the schemes, as advice.
pub(super) fn known() -> String {
    let names: Vec<_> = Scheme::ALL.iter().map(|scheme| format!("{}:", scheme.as_str())).collect();
    format!("known: {}", names.join(" "))
}

/// Returns the error for the scheme `name`, which `rest` follows.
pub(super) fn unknown(name: &str, rest: &str, is_jdbc: bool) -> UrlError {
    let help = match name {
        _ if is_jdbc => "write jdbc:postgresql://, jdbc:mysql:// or jdbc:mariadb://".to_owned(),
        "http" => "for etcd, write etcd:// in place of http://".to_owned(),
        "https" => "for etcd, write etcds:// in place of https:// (etcd:// is without TLS)".to_owned(),
        "prisma" | "prisma+postgres" => {
            "use the database's direct URL, postgres://user@host/database".to_owned()
        }
        "file" | "sqlite3" | "sqlite+pysqlite" | "sqlite+aiosqlite" => {
            "write sqlite:/path/to/file".to_owned()
        }
        _ if name.len() == 1 && rest.starts_with(['\\', '/']) && !rest.starts_with("//") => {
            "for a file, write sqlite: before its path".to_owned()
        }
        _ => known(),
    };
    // Without the slashes, the name may be part of a login.
    if rest.starts_with("//") && is_quotable(name, name) {
        UrlError::new(format!("unknown store type {name:?}"), help)
    } else {
        UrlError::new("unknown store type", help)
    }
}
