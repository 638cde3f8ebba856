//! Parses a store URL into settings.

mod handshake;
mod members;

use std::fmt::Write as _;
use std::time::Duration;

use leasehold_adapter::{Profile, Timing};
use leasehold_core::store_support::{
    Lookup, RotatedFile, SystemCas, TlsClient, TlsOptions, Verify, check_unix_socket, identity,
};
use leasehold_core::{Endpoint, Scheme, Secret, StoreUrl, UrlError};
use mongodb::options::ConnectionString;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

pub(crate) use self::handshake::Handshake;
pub(crate) use self::members::{Members, takes_writes};

/// The default database, and the default collection.
const DEFAULT_NAME: &str = "leasehold";
pub(crate) const DEFAULT_PORT: u16 = 27017;
/// The options that go to the driver. It gets its own values for the others, because locks depend on them.
const FORWARDED: [&str; 16] = [
    "replicaSet",
    "authSource",
    "authMechanism",
    "directConnection",
    "loadBalanced",
    "tls",
    "ssl",
    "ca",
    "tlsCAFile",
    "tlsCertificateKeyFile",
    "tlsAllowInvalidCertificates",
    "tlsInsecure",
    "appName",
    "srvServiceName",
    "srvMaxHosts",
    "heartbeatFrequencyMS",
];
/// Default values that other drivers accept, and this one can refuse.
const DEFAULTS: [(&str, &str); 3] =
    [("authMechanism", "DEFAULT"), ("tlsAllowInvalidCertificates", "false"), ("tlsInsecure", "false")];
const FILES: [&str; 3] = ["ca", "tlsCAFile", "tlsCertificateKeyFile"];
/// Leasehold checks no revocation, so these must be `true`.
const NO_REVOCATION: [&str; 2] = ["tlsDisableOCSPEndpointCheck", "tlsDisableCertificateRevocationCheck"];

#[derive(Debug, Clone)]
pub(crate) struct Settings {
    /// For the driver. It has a placeholder for the password.
    pub(crate) connection: ConnectionString,
    pub(crate) password: Option<Secret>,
    pub(crate) system_cas: SystemCas,
    pub(crate) database: String,
    pub(crate) collection: String,
    pub(crate) timeout: Duration,
    /// How long a request to a slow server may take. It is zero if the URL has a timeout.
    pub(crate) patience: Duration,
    /// All connections of the store share it.
    pub(crate) handshake: Handshake,
    /// They share this too.
    pub(crate) members: Members,
    /// The name of the store in error messages.
    pub(crate) label: String,
}

impl Settings {
    pub(crate) fn parse(url: &StoreUrl, variables: Lookup<'_>) -> Result<Self, UrlError> {
        // No `..`, so that a new URL field causes a compile error here.
        let StoreUrl { scheme, user, password: _, hosts, path, options } = url;
        let hosts = match scheme {
            Scheme::Mongodb => servers(url)?,
            Scheme::MongodbSrv if matches!(hosts[..], [Endpoint { port: None, .. }]) => hosts.clone(),
            Scheme::MongodbSrv => {
                let message = "a mongodb+srv URL has one host name and no port";
                return Err(UrlError::new(message, "mongodb+srv://user@cluster.example.com/database"));
            }
            _ => return Err(UrlError::new(format!("{url} is not a MongoDB URL"), "mongodb://host/database")),
        };
        let base = hosts.iter().map(Endpoint::to_string).collect::<Vec<_>>().join(",");
        let password = url.password_or_file()?;
        let login = match (user, &password) {
            (Some(user), Some(_)) => format!("{}:placeholder@", encode(user)),
            (None, Some(_)) => {
                return Err(UrlError::new(
                    "the URL has a password but no user",
                    "mongodb://user@host?password_file=/path",
                ));
            }
            (Some(user), None) if options.get("authMechanism").is_some_and(|name| name == "MONGODB-X509") => {
                format!("{}@", encode(user))
            }
            (Some(_), None) => {
                return Err(UrlError::new("the URL has a user but no password", "add password_file=/path"));
            }
            (None, None) => String::new(),
        };
        let path = path.trim_end_matches('/');
        let collection = options.get("collection").map_or(DEFAULT_NAME, String::as_str);
        let database = if path.is_empty() { DEFAULT_NAME } else { path };
        check_names(database, collection)?;
        let mut text = format!("{}://{login}{base}/{}", scheme.as_str(), encode(path));
        let mut separator = '?';
        for (name, value) in options.iter().filter(|(name, value)| is_forwarded(name, value)) {
            let mut value = value.clone();
            if FILES.contains(&name.as_str()) {
                url.file(name)?;
                if !std::path::Path::new(&value).is_file() {
                    return Err(UrlError::new(
                        "the MongoDB driver reads certificates only from files",
                        "write tlsCAFile=/path",
                    ));
                }
                // The driver reads it at each reconnect, when the working directory may have changed.
                value = std::path::absolute(&value).map_or(value, |path| path.display().to_string());
            }
            let name = if name == "ca" { "tlsCAFile" } else { name };
            _ = write!(text, "{}{name}={}", std::mem::replace(&mut separator, '&'), encode(&value));
        }
        check_tls(url)?;
        // Any option of TLS turns it on, also one that the driver does not get.
        let is_stated = options.contains_key("tls") || options.contains_key("ssl");
        if !is_stated && options.keys().any(|name| name.starts_with("tls")) {
            _ = write!(text, "{separator}tls=true");
        }
        let connection = ConnectionString::parse(&text).map_err(|error| {
            UrlError::new(
                format!("invalid MongoDB URL: {}", error.kind),
                "mongodb://user@host1,host2/database?replicaSet=NAME",
            )
        })?;
        let mut label = format!("{}://{base}/{database}", scheme.as_str());
        label.extend((collection != DEFAULT_NAME).then(|| format!("?collection={collection}")));
        let database = database.to_owned();
        let collection = collection.to_owned();
        let patience = if options.contains_key("timeout") {
            Duration::ZERO
        } else {
            Profile::new(Timing::StoreClock).patience
        };
        Ok(Self {
            connection,
            system_cas: SystemCas::named_by(variables),
            password,
            database,
            collection,
            timeout: url.timeout()?,
            patience,
            handshake: Handshake::default(),
            members: Members::default(),
            label,
        })
    }
}

/// Returns the servers with their ports. A Unix socket, whose path is percent-encoded, has none.
fn servers(url: &StoreUrl) -> Result<Vec<Endpoint>, UrlError> {
    let mut servers = url.each_once(DEFAULT_PORT, "server", "list each server once")?;
    for server in servers.iter_mut().filter(|server| server.host.to_ascii_uppercase().contains("%2F")) {
        check_unix_socket("mongodb://localhost")?;
        server.port = None;
    }
    Ok(servers)
}

/// Checks the options of TLS that the driver lacks, and the client's key.
fn check_tls(url: &StoreUrl) -> Result<(), UrlError> {
    for name in NO_REVOCATION {
        if url.options.get(name).is_some_and(|value| !value.eq_ignore_ascii_case("true")) {
            let message = format!("{name}= asks to check for revoked certificates, which is not supported");
            return Err(UrlError::new(
                message,
                "remove it; after a revocation, replace the CA in tlsCAFile=",
            ));
        }
    }
    let Some((name, path)) = url.options.get_key_value("tlsCertificateKeyFile") else { return Ok(()) };
    let file = RotatedFile::open(name, path.as_ref())?;
    TlsClient::new(TlsOptions::new(url, Verify::Full, None, Some((file.clone(), file)))?).map(drop)
}

fn is_forwarded(name: &str, value: &str) -> bool {
    let is_default =
        |(option, default): &(&str, &str)| name == *option && value.eq_ignore_ascii_case(default);
    FORWARDED.contains(&name) && !DEFAULTS.iter().any(is_default)
}

fn check_names(database: &str, collection: &str) -> Result<(), UrlError> {
    if database.len() > 63 || database.contains(|c: char| "/\\. \"$".contains(c) || c.is_control()) {
        return Err(UrlError::new(
            format!("invalid database name {database:?}"),
            "use up to 63 letters, digits, - and _",
        ));
    }
    // `local` is not replicated, and the others belong to the server.
    if ["local", "config"].contains(&database) {
        return Err(UrlError::new(
            format!("the database {database} cannot hold locks"),
            "name another: mongodb://host/leasehold",
        ));
    }
    if !(1..=120).contains(&collection.len())
        || collection.contains(|c: char| c == '$' || c.is_control())
        || collection.starts_with("system.")
    {
        return Err(UrlError::new(
            format!("invalid collection={collection:?}"),
            "use up to 120 letters, digits, - and _",
        ));
    }
    Ok(())
}

fn encode(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// Returns the [identity](leasehold_core::store_support::identity) of the store at `url`.
#[must_use]
pub fn store_identity(url: &StoreUrl) -> String {
    let collection = url.options.get("collection").map_or(DEFAULT_NAME, String::as_str);
    let database = identity::hosts_and_path(url.scheme.as_str(), url, DEFAULT_PORT, DEFAULT_NAME);
    format!("{database}/{collection}")
}

#[cfg(test)]
mod tests {
    use mongodb::options::Tls;

    use super::*;

    fn parse(text: &str) -> Result<Settings, UrlError> {
        Settings::parse(&text.parse()?, &|_| None)
    }

    #[test]
    fn an_applications_url_works_but_cannot_weaken_locks() {
        let atlas = "mongodb+srv://me:hunter2@c0.example.test/?retryWrites=true&W=1&readPreference=secondary&appname=My%20App";
        let settings = parse(atlas).unwrap();
        assert_eq!(settings.label, "mongodb+srv://c0.example.test/leasehold");
        let ConnectionString { app_name, write_concern, read_preference, .. } = &settings.connection;
        assert!(
            app_name.as_deref() == Some("My App") && write_concern.is_none() && read_preference.is_none()
        );
        assert!(!format!("{settings:?}").contains("hunter2"));
        parse("mongodb://me:pw@a?authMechanism=DEFAULT&tls=false&tlsAllowInvalidCertificates=false").unwrap();
        assert_eq!(
            parse("mongodb://a,[::1]:1/app/?collection=c").unwrap().label,
            "mongodb://a:27017,[::1]:1/app?collection=c"
        );
    }

    #[test]
    fn any_option_of_tls_turns_it_on() {
        let has_tls = |options: &str| {
            let tls = parse(&format!("mongodb://a?{options}")).unwrap().connection.tls;
            matches!(tls, Some(Tls::Enabled(tls)) if tls.allow_invalid_certificates != Some(true))
        };
        for options in [
            "tlsAllowInvalidCertificates=false",
            "tlsInsecure=false",
            "appName=a&tlsAllowInvalidHostnames=true",
            "tlsDisableOCSPEndpointCheck=true",
            "tlsCertificateKeyFilePassword=hunter2",
        ] {
            assert!(has_tls(options), "{options}");
        }
        assert!(!has_tls("ssl=false&tlsInsecure=false") && !has_tls("w=1"));
    }

    #[test]
    #[cfg(unix)]
    fn a_socket_has_no_port() {
        let hosts = parse("mongodb://%2Ftmp%2FMongo.sock").unwrap().connection.host_info;
        assert!(format!("{hosts:?}").contains(r#"Unix { path: "/tmp/Mongo.sock" }"#), "{hosts:?}");
    }

    #[test]
    fn only_the_default_timeout_waits_for_a_slow_server() {
        assert!(!parse("mongodb://a").unwrap().patience.is_zero());
        assert!(parse("mongodb://a?timeout=1500ms").unwrap().patience.is_zero());
    }

    #[test]
    fn invalid_urls_are_rejected_with_help() {
        for bad in [
            "mongodb://a,A",
            "mongodb://me@a",
            "mongodb://:hunter2@a",
            "mongodb://me:hunter2@a/local",
            "mongodb://me:hunter2@a/a.b",
            "mongodb://me:hunter2@a?collection=",
            "mongodb://me:hunter2@a?tls=maybe",
            "mongodb://me:hunter2@a?w=majority;ssl=true",
            "mongodb://me:hunter2@a?tlsDisableOCSPEndpointCheck=false",
            "mongodb://me:hunter2@a?ca=/no/such/file",
            "mongodb://me:hunter2@a?tls=true&TLS=true",
            "mongodb+srv://me:hunter2@a.b.c,d.e.f",
            "mongodb+srv://me:hunter2@a.b.c:27017",
        ] {
            let error = parse(bad).unwrap_err();
            assert!(!error.help().is_empty() && !format!("{error:?}").contains("hunter2"), "{bad}: {error}");
        }
    }
}
