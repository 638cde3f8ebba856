//! The credentials and trusted CAs that a program gives apart from its store's URL.

use leasehold_core::store_support::MemoryFile;
use leasehold_core::{Code, ConfigError, Scheme, Secret, StoreUrl};

/// The options that name a file of CAs, and those that name a client certificate.
const CA_OPTIONS: [&str; 5] = ["ca", "sslrootcert", "ssl-ca", "ssl_ca", "sslca"];
const CERT_OPTIONS: [&str; 4] = ["cert", "sslcert", "ssl-cert", "ssl_cert"];
/// The values of a SQL store's TLS options that do not ask for TLS.
const WITHOUT_TLS: [&str; 7] = ["0", "false", "disable", "disabled", "allow", "prefer", "preferred"];

/// A login that is not part of the URL.
#[derive(Debug, Default)]
pub struct Login {
    /// The user.
    pub user: Option<String>,
    /// A password that never changes.
    pub password: Option<Secret>,
    /// Certificates in PEM format, which have the effect of `ca=`.
    pub trusted: Option<String>,
    /// A warning for a store that uses TLS with the system's CAs.
    pub default_ca_warning: Option<String>,
    /// A warning for a store that uses TLS without a client certificate.
    pub no_cert_warning: Option<String>,
}

impl Login {
    /// Adds the login to `url`. The result must live until the store has opened.
    pub(super) fn attach(self, url: &mut StoreUrl) -> Result<Option<MemoryFile>, ConfigError> {
        let Self { user, password, trusted, default_ca_warning, no_cert_warning } = self;
        if matches!(url.scheme, Scheme::Sqlite | Scheme::Memory) && (user.is_some() || password.is_some()) {
            let message = format!("{}: takes no user or password", url.scheme.as_str());
            return Err(invalid(message, "remove them, or give the URL of a server"));
        }
        if password.is_some() && url.options.contains_key("password_file") {
            return Err(given_twice("password"));
        }
        merge(&mut url.user, user, "user")?;
        merge(&mut url.password, password, "password")?;
        let has = |names: &[&str]| names.iter().any(|name| url.options.contains_key(*name));
        let has_ca = has(&CA_OPTIONS);
        if trusted.is_some() || asks_for_tls(url) {
            let about_ca = default_ca_warning.filter(|_| !has_ca && trusted.is_none());
            for warning in about_ca.into_iter().chain(no_cert_warning.filter(|_| !has(&CERT_OPTIONS))) {
                tracing::warn!(target: "leasehold::store", "{warning}");
            }
        }
        let Some(trusted) = trusted else { return Ok(None) };
        if has_ca {
            return Err(given_twice("list of trusted CAs"));
        }
        if url.hosts.is_empty() {
            let message = format!("{}: has no TLS, so it takes no trust store", url.scheme.as_str());
            return Err(invalid(message, "remove it, or give the URL of a server"));
        }
        let file = MemoryFile::new(trusted.into_bytes());
        url.options.insert("ca".to_owned(), file.path().to_owned());
        Ok(Some(file))
    }
}

fn asks_for_tls(url: &StoreUrl) -> bool {
    let is_encrypted = |part| ["rediss", "valkeys", "tairs", "etcds", "zookeepers", "srv"].contains(&part);
    url.scheme.as_str().split('+').any(is_encrypted)
        || url.options.iter().any(|(name, value)| {
            let name = name.to_ascii_lowercase();
            let value = value.to_ascii_lowercase();
            ["ssl", "tls", "verify"].iter().any(|word| name.contains(word)) && !WITHOUT_TLS.contains(&&*value)
        })
}

fn merge<T: PartialEq>(in_url: &mut Option<T>, given: Option<T>, what: &str) -> Result<(), ConfigError> {
    match given {
        Some(given) if in_url.as_ref().is_some_and(|other| *other != given) => return Err(given_twice(what)),
        Some(given) => *in_url = Some(given),
        None => {}
    }
    Ok(())
}

fn given_twice(what: &str) -> ConfigError {
    invalid(format!("the {what} is given twice: in the URL and beside it"), "give it once")
}

fn invalid(message: String, help: &str) -> ConfigError {
    ConfigError::new(message).code(Code::URL).help(help)
}
