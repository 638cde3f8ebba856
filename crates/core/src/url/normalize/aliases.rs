//! Other clients' names for the URL schemes.

use crate::url::redact::is_quotable;
use crate::url::suggest::closest;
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

/// Suggests the scheme that `name` is close to. A name with a `+` may ask for something that this scheme lacks, such as TLS.
fn for_misspelling(name: &str) -> Option<String> {
    let parts = |name: &str| name.matches('+').count();
    let names = Scheme::ALL.iter().map(|scheme| scheme.as_str());
    let alike: Vec<_> = names.filter(|known| parts(known) == parts(name)).collect();
    let is_typo = |known: &&str| known.len().abs_diff(name.len()) <= 2;
    closest(name, &alike).filter(is_typo).map(|scheme| format!("did you mean {scheme}:?"))
}

/// Suggests a scheme for an address that has none, by its last port. `rest` follows the address's first colon.
fn for_address(rest: &str) -> Option<String> {
    let hosts = rest.rsplit('@').next()?.split(['/', '?']).next()?;
    let port: u16 = hosts.rsplit(':').next()?.parse().ok()?;
    let example = match port {
        6379 => "redis://host:6379",
        26379 => "redis+sentinel://host:26379/master",
        5432 | 6432 => "postgres://user@host/database",
        3306 => "mysql://user@host/database",
        2379 => "etcd://host:2379",
        2181 => "zookeeper://host:2181",
        27017 => "mongodb://host/database",
        _ => return Some("begin the address with its store's scheme, as in redis://host:port".to_owned()),
    };
    Some(format!("begin the address with a scheme; for this port, write {example}"))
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
        _ if rest.starts_with("//") => for_misspelling(name).unwrap_or_else(known),
        _ => for_address(rest).or_else(|| for_misspelling(name)).unwrap_or_else(known),
    };
    // Without the slashes, the name may be part of a login.
    if rest.starts_with("//") && is_quotable(name, name) {
        UrlError::new(format!("unknown store type {name:?}"), help)
    } else {
        UrlError::new("unknown store type", help)
    }
}
