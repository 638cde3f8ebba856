//! Parses a store URL into settings.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::store_support::{Lookup, Patience, TlsClient, TlsOptions, identity};
use leasehold_core::{Endpoint, Scheme, Secret, StoreUrl, UrlError};

/// The default key prefix.
const DEFAULT_PREFIX: &str = "lock/";
const DEFAULT_PORT: u16 = 2379;

/// The members' addresses and the connection options.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    /// The `host:port` of each member.
    pub(crate) addresses: Vec<String>,
    pub(crate) tls: Option<TlsClient>,
    /// The user and password, if the cluster requires authentication.
    pub(crate) login: Option<(String, Secret)>,
    /// The prefix of all keys. It ends with a slash.
    pub(crate) prefix: String,
    /// The timeout for one request on a fast link.
    pub(crate) timeout: Duration,
    pub(crate) patience: Arc<Patience>,
    /// The name of the store in error messages.
    pub(crate) label: String,
}

impl Settings {
    /// Parses the URL and reads the files that it names.
    pub(crate) fn parse(url: &StoreUrl, variables: Lookup<'_>) -> Result<Self, UrlError> {
        // Destructured in full, so that a new URL field causes a compile error here.
        let StoreUrl { scheme, user, password: _, hosts: _, path, options: _ } = url;
        let encrypted = match scheme {
            Scheme::Etcd => false,
            Scheme::Etcds => true,
            _ => {
                return Err(UrlError::new(format!("{url} is not an etcd URL"), "etcd://host1,host2,host3"));
            }
        };
        let tls = TlsOptions::from_url(url, encrypted, variables)?.map(TlsClient::new).transpose()?;
        let login = match (user.clone(), url.password_or_file()?) {
            (Some(user), Some(password)) => Some((user, password)),
            (None, None) => None,
            (Some(_), None) => {
                return Err(UrlError::new("the URL has a user but no password", "add password_file=/path"));
            }
            (None, Some(_)) => {
                return Err(UrlError::new(
                    "the URL has a password but no user",
                    "etcd://user@host?password_file=/path",
                ));
            }
        };
        let timeout = url.timeout()?;
        let addresses = url.each_once(DEFAULT_PORT, "member", "list each member once")?;
        let addresses: Vec<String> = addresses.iter().map(Endpoint::to_string).collect();
        let prefix = prefix(path)?;
        let suffix = if prefix == DEFAULT_PREFIX { String::new() } else { format!("/{path}") };
        let label = format!("{}://{}{suffix}", scheme.as_str(), addresses.join(","));
        let patience = Arc::new(Patience::of(url)?);
        Ok(Self { addresses, tls, login, prefix, timeout, patience, label })
    }
}

fn prefix(path: &str) -> Result<String, UrlError> {
    if path.is_empty() {
        return Ok(DEFAULT_PREFIX.to_owned());
    }
    if path.chars().any(char::is_control) {
        let help = "use a URL such as etcd://host/app for keys under app/";
        return Err(UrlError::new(
            format!("invalid key prefix {path:?}: it contains a control character"),
            help,
        ));
    }
    Ok(format!("{}/", path.strip_suffix('/').unwrap_or(path)))
}

/// Returns the [identity](leasehold_core::store_support::identity) of the store at `url`.
#[must_use]
pub fn store_identity(url: &StoreUrl) -> String {
    identity::hosts_and_path("etcd", url, DEFAULT_PORT, DEFAULT_PREFIX.trim_end_matches('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Settings, UrlError> {
        Settings::parse(&text.parse()?, &|_| None)
    }

    #[test]
    fn members_prefix_and_label() {
        let settings = parse("etcd://e1,e2:2380,[::1]/app?timeout=2s").unwrap();
        assert_eq!(settings.addresses, ["e1:2379", "e2:2380", "[::1]:2379"]);
        assert_eq!(settings.prefix, "app/");
        assert_eq!(settings.timeout, Duration::from_secs(2));
        assert_eq!(settings.label, "etcd://e1:2379,e2:2380,[::1]:2379/app");
        assert_eq!(parse("etcd://e1").unwrap().prefix, "lock/");
        assert_eq!(parse("etcd://e1/a/b/").unwrap().prefix, "a/b/");
    }

    #[test]
    fn invalid_urls_are_rejected_with_help() {
        for bad in [
            "etcd://e1,E1",
            "etcd://me@e1",
            "etcd://:secret@e1",
            "etcd://e1?timeout=1h",
            "etcd://e1?ca=/etc/hosts",
            "etcds://e1?cert=/etc/hosts",
            "etcd://me:hunter2@e1?password_file=/etc/hosts",
            "etcd://me@e1?password_file=/no/such/file",
        ] {
            let error = parse(bad).unwrap_err();
            assert!(!error.help().is_empty(), "{bad}: {error}");
            assert!(!format!("{error} {error:?}").contains("hunter2"));
        }
    }

    #[test]
    fn label_and_debug_hide_the_password() {
        let settings = parse("etcd://me:hunter2@e1").unwrap();
        assert_eq!(settings.label, "etcd://e1:2379");
        assert!(!format!("{settings:?}").contains("hunter2"));
    }
}
