//! Parses a `mysql:` or `mariadb:` URL into settings.

use std::time::Duration;

use leasehold_core::store_support::client_identity;
use leasehold_core::{Endpoint, Scheme, StoreUrl, UrlError};
use leasehold_sql::{Result, shares_shedlock};
use sqlx::ConnectOptions;
use sqlx::mysql::{MySqlConnectOptions, MySqlSslMode};

const DEFAULT_PORT: u16 = 3306;
const EXAMPLE: &str = "mysql://user@host/database";

/// The connection settings.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    /// The servers, in the order of the URL.
    pub(crate) servers: Vec<Server>,
    /// Whether ShedLock's table is shared.
    pub(crate) shedlock: bool,
    /// The request timeout.
    pub(crate) timeout: Duration,
    /// The store's name in error messages.
    pub(crate) label: String,
    /// The login name.
    pub(crate) user: String,
}

/// One server and its connection options.
#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) name: String,
    pub(crate) options: MySqlConnectOptions,
}

impl std::fmt::Debug for Server {
    /// Omits the options, which would print the password.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Place").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Settings {
    /// Parses the URL and reads the files that it names.
    pub(crate) fn parse(url: &StoreUrl) -> Result<Self, UrlError> {
        // No `..` in the pattern, so a new URL field cannot be ignored by accident.
        let StoreUrl { scheme, user, password: _, hosts: _, path, options } = url;
        if !matches!(scheme, Scheme::Mysql | Scheme::Mariadb) {
            return Err(UrlError::new(format!("{url} is not a MySQL or MariaDB URL"), EXAMPLE));
        }
        let Some(user) = user.clone() else {
            return Err(UrlError::new("the URL has no user", format!("for example {EXAMPLE}")));
        };
        if path.is_empty() || path.contains('/') {
            let help = format!("create one for locks, or use your application's database: {EXAMPLE}");
            return Err(UrlError::new("the URL has no database", help));
        }
        let password = url.password_or_file()?;
        let (ca, cert, key) = (url.file("ca")?, url.file("cert")?, url.file("key")?);
        let mode = ssl_mode(options.get("ssl-mode").map(String::as_str), ca.is_some())?;
        let mut common = MySqlConnectOptions::new()
            .username(&user)
            .database(path)
            .ssl_mode(mode)
            // Turn off the driver's session setup. `MySqlLink::open` configures the session in one batch.
            .pipes_as_concat(false)
            .no_engine_substitution(false)
            .timezone(None)
            .set_names(false)
            .statement_cache_capacity(0)
            .disable_statement_logging();
        if let Some(password) = &password {
            common = common.password(password.expose());
        }
        if let Some(ca) = ca {
            common = common.ssl_ca_from_pem(ca);
        }
        if let Some((cert, key)) = client_identity(cert, key)? {
            common = common.ssl_client_cert_from_pem(cert).ssl_client_key_from_pem(key);
        }
        let hosts = url.each_once(DEFAULT_PORT, "server", "list each server once")?;
        let servers: Vec<Server> = match options.get("socket") {
            Some(_) if hosts.len() > 1 => {
                return Err(UrlError::new("cannot use socket= with several hosts in the URL", EXAMPLE));
            }
            Some(socket) => vec![Server { name: socket.clone(), options: common.socket(socket) }],
            None => hosts.iter().map(|host| server_at(&common, host)).collect(),
        };
        let names: Vec<_> = servers.iter().map(|server| server.name.as_str()).collect();
        let label = format!("{}://{}/{path}", scheme.as_str(), names.join(","));
        let (shedlock, timeout) = (shares_shedlock(url)?, url.timeout_or(leasehold_sql::TIMEOUT)?);
        Ok(Self { servers, shedlock, timeout, label, user })
    }

    /// Returns whether all servers are on this machine.
    pub(crate) fn is_local(&self) -> bool {
        let is_local =
            |name: &str| name.starts_with('/') || name.starts_with("127.") || name.starts_with("[::1]");
        self.servers.iter().all(|server| is_local(&server.name) || server.name.starts_with("localhost:"))
    }
}

fn server_at(common: &MySqlConnectOptions, host: &Endpoint) -> Server {
    let options = common.clone().host(&host.host).port(host.port.unwrap_or(DEFAULT_PORT));
    Server { name: host.to_string(), options }
}

/// Parses `ssl-mode`, with the values of the `mysql` client. If `ca=` is given, the certificate must be
/// verified.
fn ssl_mode(value: Option<&str>, has_ca: bool) -> Result<MySqlSslMode, UrlError> {
    let Some(value) = value else {
        return Ok(if has_ca { MySqlSslMode::VerifyIdentity } else { MySqlSslMode::Preferred });
    };
    let mode = match &*value.to_ascii_lowercase() {
        "disabled" => MySqlSslMode::Disabled,
        "preferred" => MySqlSslMode::Preferred,
        "required" => MySqlSslMode::Required,
        "verify_ca" => MySqlSslMode::VerifyCa,
        "verify_identity" => MySqlSslMode::VerifyIdentity,
        _ => {
            return Err(UrlError::new(
                format!("invalid ssl-mode={value:?}"),
                "write disabled, preferred, required, verify_ca or verify_identity",
            ));
        }
    };
    if has_ca && !matches!(mode, MySqlSslMode::VerifyCa | MySqlSslMode::VerifyIdentity) {
        let message = format!("ca= has no effect with ssl-mode={value}");
        return Err(UrlError::new(message, "leave ssl-mode= out, or write verify_ca"));
    }
    Ok(mode)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Settings, UrlError> {
        Settings::parse(&text.parse()?)
    }

    #[test]
    fn parses_servers_database_and_label() {
        let settings = parse("mysql://me:hunter2@db1,db2:3307/app?timeout=2s").unwrap();
        assert_eq!(settings.label, "mysql://db1:3306,db2:3307/app");
        assert_eq!((settings.servers.len(), settings.timeout), (2, Duration::from_secs(2)));
        assert!(!format!("{settings:?}").contains("hunter2"));
        let settings = parse("mariadb://me@localhost/app?socket=/run/mysqld/mysqld.sock").unwrap();
        assert_eq!(settings.label, "mariadb:///run/mysqld/mysqld.sock/app");
    }

    #[test]
    fn invalid_urls_are_rejected_with_help() {
        for bad in [
            "mysql://db1/app",
            "mysql://me@db1",
            "mysql://me@db1/a/b",
            "mysql://me@db1,DB1/app",
            "mysql://me@db1/app?ssl-mode=on",
            "mysql://me@db1/app?cert=/etc/hosts",
            "mysql://me@db1/app?ca=/etc/hosts&ssl-mode=required",
            "mysql://me@db1,db2/app?socket=/s",
            "mysql://me:hunter2@db1/app?password_file=/etc/hosts",
        ] {
            let error = parse(bad).unwrap_err();
            assert!(!error.help().is_empty(), "{bad}: {error}");
            assert!(!format!("{error} {error:?}").contains("hunter2"));
        }
    }

    #[test]
    fn ca_option_turns_on_verification() {
        assert!(matches!(ssl_mode(None, true), Ok(MySqlSslMode::VerifyIdentity)));
        assert!(matches!(ssl_mode(None, false), Ok(MySqlSslMode::Preferred)));
        assert!(matches!(ssl_mode(Some("VERIFY_CA"), true), Ok(MySqlSslMode::VerifyCa)));
    }
}
