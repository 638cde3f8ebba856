//! Parses a store URL into settings.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::store_support::{Lookup, Patience, TlsClient, TlsOptions, identity};
use leasehold_core::{Endpoint, Scheme, Secret, StoreUrl, UrlError};

/// ZooKeeper's default `tickTime`.
const DEFAULT_TICK: Duration = Duration::from_secs(2);
const TICK_RANGE: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_secs(60);
/// The default root node.
const DEFAULT_ROOT: &str = "leasehold";
const DEFAULT_PORT: u16 = 2181;
/// Describes the contents of `auth_file` in error messages.
const LOGIN_FORMAT: &str = "the user, a colon and the password";

/// The servers' addresses and the connection options.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(crate) servers: Vec<Endpoint>,
    /// The path under which all nodes are stored.
    pub(crate) root: String,
    pub(crate) login: Option<Login>,
    pub(crate) tls: Option<TlsClient>,
    /// Whether new nodes get the ACL of the root.
    pub(crate) inherits_acl: bool,
    /// Whether each claim has its own session.
    pub(crate) dedicated: bool,
    /// The timeout for one request on a fast link.
    pub(crate) timeout: Duration,
    pub(crate) patience: Arc<Patience>,
    /// The servers' `tickTime`, which clients cannot query.
    pub(crate) tick: Duration,
    /// The name of the store in error messages.
    pub(crate) label: String,
}

/// How the client identifies itself.
#[derive(Debug, Clone)]
pub(crate) enum Login {
    /// The `user:password` for the `digest` scheme. It is read once, because another password is another
    /// identity, with no access to this one's nodes.
    Digest(Secret),
    /// SASL with DIGEST-MD5.
    Sasl { user: String, password: Secret },
}

impl Settings {
    /// Parses the URL and reads the files that it names.
    pub(crate) fn parse(url: &StoreUrl, variables: Lookup<'_>) -> Result<Self, UrlError> {
        // Destructured in full, so that a new URL field causes a compile error here.
        let StoreUrl { scheme, user: _, password: _, hosts: _, path, options } = url;
        if !matches!(scheme, Scheme::Zookeeper | Scheme::Zookeepers) {
            return Err(UrlError::new(
                format!("{url} is not a ZooKeeper URL"),
                "zookeeper://host1,host2,host3",
            ));
        }
        let login = login(url)?;
        let tls = TlsOptions::from_url(url, *scheme == Scheme::Zookeepers, variables)?
            .map(TlsClient::new)
            .transpose()?;
        let inherits_acl = match options.get("acl").map(String::as_str) {
            None | Some("creator") => false,
            Some("root") => true,
            Some(other) => {
                return Err(UrlError::new(format!("invalid acl={other:?}"), "acl=creator or acl=root"));
            }
        };
        let dedicated = match options.get("session").map(String::as_str) {
            None | Some("shared") => false,
            Some("own") => true,
            Some(other) => {
                return Err(UrlError::new(
                    format!("invalid session={other:?}"),
                    "session=shared or session=own",
                ));
            }
        };
        let timeout = url.timeout()?;
        let tick = url.span("tick", DEFAULT_TICK, TICK_RANGE, "10ms to 60s, such as tick=2s")?;
        let servers = url.each_once(DEFAULT_PORT, "server", "list each server once")?;
        let addresses: Vec<String> = servers.iter().map(Endpoint::to_string).collect();
        let root = root(path)?;
        let suffix = if root == format!("/{DEFAULT_ROOT}") { String::new() } else { root.clone() };
        let label = format!("{}://{}{suffix}", scheme.as_str(), addresses.join(","));
        let patience = Arc::new(Patience::of(url)?);
        Ok(Self { servers, root, login, tls, inherits_acl, dedicated, timeout, patience, tick, label })
    }
}

fn login(url: &StoreUrl) -> Result<Option<Login>, UrlError> {
    const SASL_HELP: &str = "for SASL, write zookeeper://user@host?password_file=/path";
    let mechanism = url.options.get("sasl");
    if let Some(other) = mechanism.filter(|name| !name.eq_ignore_ascii_case("digest-md5")) {
        let help = "write sasl=digest-md5; Kerberos is not supported";
        return Err(UrlError::new(format!("unsupported sasl={other:?}"), help));
    }
    match (url.user.clone(), url.password_or_file()?, url.secret("auth_file", LOGIN_FORMAT)?) {
        (Some(user), Some(password), None) => Ok(Some(Login::Sasl { user, password })),
        (None, None, None) if mechanism.is_none() => Ok(None),
        (None, None, Some(login)) if mechanism.is_none() => {
            if login.expose().split_once(':').is_none_or(|(user, _)| user.is_empty()) {
                let path = url.options.get("auth_file").map_or("", String::as_str);
                return Err(UrlError::new(
                    format!("invalid auth_file={path}: expected one line with user:password"),
                    format!("put {LOGIN_FORMAT} in it, and nothing else"),
                ));
            }
            Ok(Some(Login::Digest(login)))
        }
        (_, _, Some(_)) => Err(UrlError::new(
            "auth_file= cannot be combined with a SASL user or password",
            format!("keep only auth_file= for the digest scheme; {SASL_HELP}"),
        )),
        (_, _, None) => Err(UrlError::new("SASL needs both a user and a password", SASL_HELP)),
    }
}

fn root(path: &str) -> Result<String, UrlError> {
    let path = path.trim_end_matches('/');
    let path = if path.is_empty() { DEFAULT_ROOT } else { path };
    let usable =
        |part: &str| !part.is_empty() && part != "." && part != ".." && !part.chars().any(char::is_control);
    if !path.split('/').all(usable) || path.split('/').next() == Some("zookeeper") {
        let help = "use a URL such as zookeeper://host/app for nodes below /app";
        return Err(UrlError::new(format!("invalid root path {path:?}"), help));
    }
    Ok(format!("/{path}"))
}

/// Returns the [identity](leasehold_core::store_support::identity) of the store at `url`.
#[must_use]
pub fn store_identity(url: &StoreUrl) -> String {
    identity::hosts_and_path("zookeeper", url, DEFAULT_PORT, DEFAULT_ROOT)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Settings, UrlError> {
        Settings::parse(&text.parse()?, &|_| None)
    }

    #[test]
    fn servers_root_and_label() {
        let settings = parse("zookeeper://z1,z2:2182,[::1]/app/locks?timeout=2s&tick=500ms").unwrap();
        assert_eq!(
            settings.servers.iter().map(Endpoint::to_string).collect::<Vec<_>>(),
            ["z1:2181", "z2:2182", "[::1]:2181"]
        );
        assert_eq!(settings.root, "/app/locks");
        assert_eq!((settings.timeout, settings.tick), (Duration::from_secs(2), Duration::from_millis(500)));
        assert_eq!(settings.label, "zookeeper://z1:2181,z2:2182,[::1]:2181/app/locks");
        let default = parse("zookeeper://z1?session=own").unwrap();
        assert!(default.root == "/leasehold" && default.dedicated && default.label == "zookeeper://z1:2181");
    }

    #[test]
    fn invalid_urls_are_rejected_with_help() {
        for bad in [
            "zookeeper://z1,Z1",
            "zookeeper://me@z1",
            "zookeeper://:hunter2@z1",
            "zookeeper://me:hunter2@z1?sasl=gssapi",
            "zookeeper://me:hunter2@z1?auth_file=/etc/hostname",
            "zookeeper://z1?sasl=digest-md5",
            "zookeeper://z1?acl=open",
            "zookeeper://z1?server_name=z",
            "zookeepers://z1?ca=/no/such/file",
            "zookeeper://z1?timeout=1h",
            "zookeeper://z1?session=mine",
            "zookeeper://z1/zookeeper/app",
            "zookeeper://z1?auth_file=/no/such/file",
            "zookeeper://z1?auth_file=/etc/hostname",
        ] {
            let error = parse(bad).unwrap_err();
            assert!(!error.help().is_empty(), "{bad}: {error}");
            assert!(!format!("{error} {error:?}").contains("hunter2"));
        }
    }
}
