//! Parses a `postgres:` URL into settings.

use std::time::Duration;

use leasehold_core::{Endpoint, Scheme, Secret, StoreUrl, UrlError};
use leasehold_sql::{Result, shares_shedlock};

/// The default schema for Leasehold's tables.
const DEFAULT_SCHEMA: &str = "public";
/// The prefix of Leasehold's table names.
const TABLE_PREFIX: &str = "leasehold_";
const DEFAULT_PORT: u16 = 5432;

/// The connection settings.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    /// Host names, addresses or a Unix socket directory, each with its port.
    pub(crate) hosts: Vec<(String, u16)>,
    pub(crate) user: String,
    pub(crate) password: Option<Secret>,
    pub(crate) database: String,
    /// The quoted schema followed by the table name prefix.
    pub(crate) tables: String,
    /// ShedLock's table, if it is shared.
    pub(crate) shedlock: Option<String>,
    pub(crate) tls: TlsMode,
    /// The CA certificates to trust instead of the system's.
    pub(crate) ca: Option<Vec<u8>>,
    pub(crate) program: String,
    pub(crate) options: Option<String>,
    /// The request timeout.
    pub(crate) timeout: Duration,
    /// The store's name in error messages.
    pub(crate) label: String,
}

/// The TLS mode, as in libpq's `sslmode`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TlsMode {
    /// `disable`
    Never,
    /// `prefer`: uses TLS if the server offers it. The certificate is not verified.
    IfOffered,
    /// `require`: always uses TLS. The certificate is not verified. With `sslrootcert`, `Verified` is used
    /// instead.
    Always,
    /// `verify-ca` and `verify-full`: always uses TLS, and verifies the certificate and the host name.
    Verified,
}

impl Settings {
    /// Parses the URL and reads the files that it names.
    pub(crate) fn parse(url: &StoreUrl) -> Result<Self, UrlError> {
        // No `..` in the pattern, so a new URL field cannot be ignored by accident.
        let StoreUrl { scheme, user, password: _, hosts: _, path, options } = url;
        if *scheme != Scheme::Postgres {
            return Err(UrlError::new(
                format!("{url} is not a PostgreSQL URL"),
                "postgres://user@host/database",
            ));
        }
        let user = user.clone().ok_or_else(|| {
            UrlError::new(
                "the URL has no user",
                "postgres://user@host/database, with password_file= if the user has a password",
            )
        })?;
        let database = if path.is_empty() { user.clone() } else { path.clone() };
        let tls = match options.get("sslmode").map(String::as_str) {
            Some("disable") => TlsMode::Never,
            None | Some("prefer" | "allow") => TlsMode::IfOffered,
            Some("require") => TlsMode::Always,
            Some("verify-ca" | "verify-full") => TlsMode::Verified,
            Some(other) => {
                return Err(UrlError::new(
                    format!("invalid sslmode={other:?}"),
                    "one of: disable, prefer, require, verify-full",
                ));
            }
        };
        let ca = url.file("sslrootcert")?;
        let tls = if ca.is_some() && tls == TlsMode::Always { TlsMode::Verified } else { tls };
        if ca.is_some() && tls != TlsMode::Verified {
            let help = "add sslmode=verify-full";
            return Err(UrlError::new("sslrootcert= has no effect with this sslmode", help));
        }
        let schema = options.get("schema").map_or(DEFAULT_SCHEMA, |schema| schema);
        let tables = format!("{}.{TABLE_PREFIX}", quoted(schema)?);
        let shedlock =
            shares_shedlock(url)?.then(|| quoted(schema).map(|schema| format!("{schema}.shedlock")));
        let shedlock = shedlock.transpose()?;
        let hosts = match options.get("host") {
            // `host=` gives a Unix socket directory, as in libpq URLs.
            Some(host) => {
                vec![(host.clone(), url.hosts.first().and_then(|host| host.port).unwrap_or(DEFAULT_PORT))]
            }
            None => {
                let each = url.each_once(DEFAULT_PORT, "server", "list each server once")?;
                each.into_iter().map(|host| (host.host, host.port.unwrap_or(DEFAULT_PORT))).collect()
            }
        };
        let endpoints = hosts.iter().map(|(host, port)| Endpoint { host: host.clone(), port: Some(*port) });
        let addresses: Vec<_> = endpoints.map(|endpoint| endpoint.to_string()).collect();
        let suffix = if schema == DEFAULT_SCHEMA { String::new() } else { format!("?schema={schema}") };
        let label = format!("postgres://{}/{database}{suffix}", addresses.join(","));
        Ok(Self {
            hosts,
            user,
            password: url.password_or_file()?,
            database,
            tables,
            shedlock,
            tls,
            ca,
            program: options.get("application_name").map_or("leasehold", |name| name).to_owned(),
            options: options.get("options").cloned(),
            timeout: url.timeout_or(leasehold_sql::TIMEOUT)?,
            label,
        })
    }
}

/// Quotes a schema name. It is spliced into every statement, so characters that could escape the quoting are
/// rejected.
fn quoted(schema: &str) -> Result<String, UrlError> {
    let valid = !schema.is_empty()
        && schema.len() <= 63
        && !schema.contains(|c: char| c.is_control() || matches!(c, '"' | '\'' | '?' | '{' | '}' | '\\'));
    if valid {
        return Ok(format!("\"{schema}\""));
    }
    Err(UrlError::new(format!("invalid schema={schema:?}"), "use a schema name of letters and digits"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Settings, UrlError> {
        Settings::parse(&text.parse()?)
    }

    #[test]
    fn parses_servers_database_tables_and_label() {
        let settings = parse("postgres://me:hunter2@db1,db2:5433/app?timeout=2s&schema=locks").unwrap();
        assert_eq!(settings.hosts, [("db1".to_owned(), 5432), ("db2".to_owned(), 5433)]);
        assert_eq!((&*settings.database, &*settings.tables), ("app", "\"locks\".leasehold_"));
        assert_eq!(settings.label, "postgres://db1:5432,db2:5433/app?schema=locks");
        assert!(!format!("{settings:?}").contains("hunter2"));
        assert_eq!(settings.shedlock, None);
        let settings = parse("postgres://me@db1/app?schema=locks&layout=shedlock").unwrap();
        assert_eq!(settings.shedlock.as_deref(), Some("\"locks\".shedlock"));
        let settings = parse("postgres://me@localhost?host=/run/postgresql").unwrap();
        assert_eq!(settings.hosts, [("/run/postgresql".to_owned(), 5432)]);
        assert_eq!((&*settings.database, settings.tls), ("me", TlsMode::IfOffered));
    }

    #[test]
    fn invalid_urls_are_rejected_with_help() {
        for bad in [
            "postgres://db1/app",
            "postgres://me@db1,DB1/app",
            "postgres://me@db1/app?sslmode=yes",
            "postgres://me@db1/app?sslmode=disable&sslrootcert=/etc/hosts",
            "postgres://me@db1/app?schema=a%22b",
            "postgres://me@db1/app?schema=",
            "postgres://me@db1/app?layout=redis",
            "postgres://me:hunter2@db1/app?password_file=/etc/hosts",
        ] {
            let error = parse(bad).unwrap_err();
            assert!(!error.help().is_empty(), "{bad}: {error}");
            assert!(!format!("{error} {error:?}").contains("hunter2"));
        }
    }
}
