//! Parses a `postgres:` URL into settings.

mod passfile;
mod require;
pub(crate) mod tls;

use std::path::{Path, PathBuf};
use std::time::Duration;

use leasehold_core::store_support::{Lookup, SystemCas, check_unix_socket, identity};
use leasehold_core::{Endpoint, Scheme, Secret, StoreUrl, UrlError};
use leasehold_sql::{Result, aliased, connect_timeout, few_connections, shares_shedlock};

use self::tls::TlsSettings;
use crate::sys;

/// The default schema for Leasehold's tables.
const DEFAULT_SCHEMA: &str = "public";
/// The prefix of Leasehold's table names.
const TABLE_PREFIX: &str = "leasehold_";
const DEFAULT_PORT: u16 = 5432;

/// Looks up an environment variable.
type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The connection settings.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    /// Host names, addresses or a Unix socket directory, each with its port.
    pub(crate) hosts: Vec<(String, u16)>,
    pub(crate) user: String,
    password: Option<Secret>,
    /// libpq's password file, for when there is no `password`.
    passfile: Option<PathBuf>,
    pub(crate) database: String,
    /// The quoted schema followed by the table name prefix.
    pub(crate) tables: String,
    /// The statement that creates the schema, unless that is the default one.
    pub(crate) create_schema: Option<String>,
    /// ShedLock's table, if it is shared.
    pub(crate) shedlock: Option<String>,
    pub(crate) tls: TlsSettings,
    pub(crate) program: String,
    pub(crate) options: Option<String>,
    /// The request timeout.
    pub(crate) timeout: Duration,
    /// How long opening a connection may take.
    pub(crate) connect_timeout: Duration,
    /// Whether the client keeps one connection instead of a pool.
    pub(crate) few_connections: bool,
    /// The store's name in error messages.
    pub(crate) label: String,
}

impl Settings {
    /// Parses the URL and reads the files that it names.
    pub(crate) fn parse(url: &StoreUrl, variables: Lookup<'_>) -> Result<Self, UrlError> {
        let env = |name: &str| variables(name)?.into_string().ok().filter(|value| !value.is_empty());
        let mut settings = Self::parse_in(url, &env)?;
        settings.tls.options.system = SystemCas::named_by(variables);
        Ok(settings)
    }

    /// The environment never chooses the server, database or schema: two processes with the same URL must
    /// see the same locks.
    fn parse_in(url: &StoreUrl, env: Environment<'_>) -> Result<Self, UrlError> {
        // No `..` in the pattern, so a new URL field cannot be ignored by accident.
        let StoreUrl { scheme, user, password: _, hosts: _, path, options } = url;
        if *scheme != Scheme::Postgres {
            return Err(UrlError::new(
                format!("{url} is not a PostgreSQL URL"),
                "postgres://user@host/database",
            ));
        }
        // Without a database in the URL, the user's name would choose it.
        let user = user.clone().or_else(|| env("PGUSER").filter(|_| !path.is_empty()));
        let user = user.ok_or_else(|| {
            UrlError::new(
                "the URL has no user",
                "postgres://user@host/database, with password_file= if the user has a password",
            )
        })?;
        let database = if path.is_empty() { user.clone() } else { path.clone() };
        let schema = &schema(url)?;
        let tables = format!("{}.{TABLE_PREFIX}", quoted(schema)?);
        let shedlock =
            shares_shedlock(url)?.then(|| quoted(schema).map(|schema| format!("{schema}.shedlock")));
        let shedlock = shedlock.transpose()?;
        let hosts = hosts(url)?;
        // The server offers no TLS on a Unix socket, and libpq does not ask for it there.
        let is_socket = hosts.iter().all(|(host, _)| host.starts_with('/'));
        if is_socket {
            check_unix_socket("postgres://user@localhost/database")?;
        }
        let is_about_tls = |name: &str| name.contains("SSL") || name == sys::HOME_VARIABLE;
        let mut tls =
            TlsSettings::parse(url, &|name| env(name).filter(|_| !(is_socket && is_about_tls(name))))?;
        require::check_peer(is_socket, env)?;
        tls.channel_binding = require::channel_binding(tls.channel_binding, env)?;
        let passfile = options.get("passfile").cloned().or_else(|| env("PGPASSFILE")).map(PathBuf::from);
        let program = aliased(url, &["application_name", "ApplicationName"])?;
        let timeout = url.timeout_or(leasehold_sql::TIMEOUT)?;
        let endpoints = hosts.iter().map(|(host, port)| Endpoint { host: host.clone(), port: Some(*port) });
        let addresses: Vec<_> = endpoints.map(|endpoint| endpoint.to_string()).collect();
        let suffix = if schema == DEFAULT_SCHEMA { String::new() } else { format!("?schema={schema}") };
        let label = format!("postgres://{}/{database}{suffix}", addresses.join(","));
        Ok(Self {
            hosts,
            user,
            password: url.password_or_file()?.or_else(|| env("PGPASSWORD").map(Secret::new)),
            passfile: passfile
                .or_else(|| env(sys::HOME_VARIABLE).map(|home| Path::new(&home).join(sys::PASSFILE))),
            database,
            tables,
            create_schema: (schema != DEFAULT_SCHEMA).then(|| create_schema(schema)),
            shedlock,
            tls,
            program: program.map_or("leasehold", |(_, name)| name).to_owned(),
            options: options.get("options").cloned(),
            timeout,
            connect_timeout: connect_timeout(url, timeout)?,
            few_connections: few_connections(url)?,
            label,
        })
    }

    /// Returns the password for one server. The password file is read each time, so it can be rotated.
    pub(crate) fn password_for(&self, host: &str, port: u16) -> Option<Secret> {
        self.password.clone().or_else(|| {
            let path = self.passfile.as_deref()?;
            let port = port.to_string();
            let lookup = |host| passfile::lookup(path, [host, port.as_str(), &self.database, &self.user]);
            lookup(host).or_else(|| host.starts_with('/').then(|| lookup("localhost")).flatten())
        })
    }
}

fn hosts(url: &StoreUrl) -> Result<Vec<(String, u16)>, UrlError> {
    let Some(host) = url.options.get("host") else {
        let each = url.each_once(DEFAULT_PORT, "server", "list each server once")?;
        return Ok(each.into_iter().map(|host| (host.host, host.port.unwrap_or(DEFAULT_PORT))).collect());
    };
    // `host=` replaces the URL's hosts, usually with a Unix socket directory.
    Ok(vec![(host.clone(), url.hosts.first().and_then(|host| host.port).unwrap_or(DEFAULT_PORT))])
}

/// Returns `schema=`, or else the first entry of another client's search path.
fn schema(url: &StoreUrl) -> Result<String, UrlError> {
    if let Some(schema) = url.options.get("schema") {
        return Ok(schema.clone());
    }
    let path = aliased(url, &["currentSchema", "search_path", "schema_search_path"])?;
    let entries = path.into_iter().flat_map(|(_, path)| path.split(','));
    let mut names = entries.map(str::trim).map(|entry| {
        let unquoted = entry.strip_prefix('"').and_then(|entry| entry.strip_suffix('"'));
        unquoted.map_or_else(|| entry.to_ascii_lowercase(), str::to_owned)
    });
    // `$user` would give each login its own locks.
    Ok(names.find(|name| name != "$user").unwrap_or_else(|| DEFAULT_SCHEMA.to_owned()))
}

/// Returns the statement that creates a schema whose name can be [`quoted`]. `CREATE SCHEMA IF NOT EXISTS` would need
/// the privilege to create one even if it exists, and fails beside a concurrent one.
fn create_schema(schema: &str) -> String {
    format!(
        "DO 'BEGIN
    IF NOT EXISTS (SELECT FROM pg_catalog.pg_namespace WHERE nspname = ''{schema}'') THEN CREATE SCHEMA \"{schema}\"; END IF;
EXCEPTION WHEN duplicate_schema OR unique_violation THEN NULL;
END'"
    )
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

/// Returns the [identity](leasehold_core::store_support::identity) of the store at `url`.
#[must_use]
pub fn store_identity(url: &StoreUrl) -> String {
    let schema = url.options.get("schema").map_or(DEFAULT_SCHEMA, String::as_str);
    // The database name defaults to the user name.
    let database = identity::hosts_and_path("postgres", url, DEFAULT_PORT, url.user.as_deref().unwrap_or(""));
    format!("{database}/{schema}")
}

#[cfg(test)]
mod tests {
    use super::tls::TlsMode;
    use super::*;

    fn parse(text: &str) -> Result<Settings, UrlError> {
        Settings::parse_in(&text.parse()?, &|_| None)
    }

    #[test]
    fn environment_supplies_credentials_but_no_location() {
        let env = |name: &str| match name {
            "PGHOST" | "PGDATABASE" | "PGUSER" | "PGPASSWORD" | "PGOPTIONS" => Some("env".to_owned()),
            "PGPORT" => Some("1".to_owned()),
            "PGSSLMODE" => Some("require".to_owned()),
            _ => None,
        };
        let parse = |text: &str| Settings::parse_in(&text.parse().unwrap(), &env);
        let settings = parse("postgres://me@db").unwrap();
        assert_eq!((&*settings.label, &*settings.user), ("postgres://db:5432/me", "me"));
        assert_eq!((settings.password, settings.options), (Some(Secret::new("env")), None));
        assert_eq!(parse("postgres://me:own@db").unwrap().password, Some(Secret::new("own")));
        assert_eq!(parse("postgres://db/app").unwrap().user, "env");
        assert!(parse("postgres://db").is_err());
        assert_eq!(parse("postgres://me@db?host=/socket").unwrap().tls.mode, TlsMode::IfOffered);
    }

    #[test]
    fn search_path_chooses_the_schema() {
        for (query, schema) in [
            ("currentSchema=App,public", "app"),
            ("search_path=%22App%22", "App"),
            ("schema_search_path=%22$user%22,%20public", "public"),
            ("currentSchema=app&schema=locks", "locks"),
            ("options=-csearch_path%3Dapp", "public"),
        ] {
            let settings = parse(&format!("postgres://me@db/app?{query}")).unwrap();
            assert_eq!(settings.tables, format!("\"{schema}\".leasehold_"), "{query}");
        }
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
        assert_eq!((&*settings.database, settings.tls.mode), ("me", TlsMode::IfOffered));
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
            "postgres://me@db1/app?few_connections=3",
            "postgres://me:hunter2@db1/app?password_file=/etc/hosts",
        ] {
            let error = parse(bad).unwrap_err();
            assert!(!error.help().is_empty(), "{bad}: {error}");
            assert!(!format!("{error} {error:?}").contains("hunter2"));
        }
    }
}
