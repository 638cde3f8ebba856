//! Warns of the settings with which libpq or JDBC would refuse a server that Leasehold accepts. They cannot be made
//! stricter, because the manual says that they connect.

use std::path::{Path, PathBuf};

use leasehold_core::{Check, Code, StoreUrl};

use super::{SYSTEM_ROOTS, TlsMode};
use crate::config::Environment;
use crate::sys;

/// The CAs that the vendor's client trusts if the URL names none.
#[derive(Debug)]
pub(super) enum Roots {
    /// The JVM's, which it checks in every mode.
    Java,
    /// The value of `PGSSLROOTCERT`.
    Variable(String),
    /// `~/.postgresql/root.crt`.
    Default(PathBuf),
}

pub(super) fn vendor_roots(url: &StoreUrl, env: Environment<'_>) -> Option<Roots> {
    if url.options.get("sslfactory").is_some_and(|name| name.ends_with(".DefaultJavaSSLFactory")) {
        return Some(Roots::Java);
    }
    env("PGSSLROOTCERT").map(Roots::Variable).or_else(|| default_file("root.crt", env).map(Roots::Default))
}

fn default_file(name: &str, env: Environment<'_>) -> Option<PathBuf> {
    Some(Path::new(&env(sys::HOME_VARIABLE)?).join(sys::DIRECTORY).join(name)).filter(|path| path.exists())
}

/// Returns the warnings for `mode`. `unused` are the vendor's CAs, unless Leasehold was told whom to trust.
pub(super) fn warnings(
    url: &StoreUrl,
    env: Environment<'_>,
    mode: TlsMode,
    unused: Option<Roots>,
) -> Vec<Check> {
    let found = [unused.and_then(|roots| of_roots(url, mode, &roots)), of_revocation(env, mode)];
    let check = |(message, fix)| Check::warning("verification", Code::WEAK_TLS, message, fix);
    found.into_iter().flatten().map(check).collect()
}

fn of_roots(url: &StoreUrl, mode: TlsMode, roots: &Roots) -> Option<(String, String)> {
    let has = |name: &str, end: &str| url.options.get(name).is_some_and(|value| value.ends_with(end));
    let is_waived =
        has("tls_verify", "none") || has("sslmode", "no-verify") || has("sslfactory", "NonValidatingFactory");
    let unverified = |cause: &str, strict: &str| {
        let message = format!("the server's certificate is not verified, although {cause}");
        (!is_waived)
            .then(|| (message, format!("write {strict} in the URL, or tls_verify=none to accept that")))
    };
    let file = match roots {
        Roots::Variable(value) if value != SYSTEM_ROOTS => Some(value.clone()),
        Roots::Default(path) => Some(path.display().to_string()),
        Roots::Java | Roots::Variable(_) => None,
    };
    match (mode, roots, file) {
        (TlsMode::IfOffered | TlsMode::Always, Roots::Java, _) => {
            unverified("JDBC verifies it with this sslfactory", "sslmode=verify-full")
        }
        (TlsMode::IfOffered, Roots::Variable(_), None) => {
            unverified("psql verifies it with PGSSLROOTCERT=system", "sslmode=verify-full")
        }
        (TlsMode::Always, Roots::Default(_), Some(file)) => unverified(
            &format!("psql verifies it with {file}"),
            &format!("sslmode=verify-ca&sslrootcert={file}"),
        ),
        (TlsMode::Verified, _, Some(file)) => Some((
            format!("the system's CAs are trusted, although psql trusts only {file}"),
            format!("write sslrootcert={file} in the URL, or sslrootcert=system"),
        )),
        _ => None,
    }
}

fn of_revocation(env: Environment<'_>, mode: TlsMode) -> Option<(String, String)> {
    let named = env("PGSSLCRL").or_else(|| env("PGSSLCRLDIR")).map(PathBuf::from);
    let list = named.or_else(|| default_file("root.crl", env))?;
    (mode >= TlsMode::VerifiedIssuer && list.exists()).then(|| {
        let message = format!("revoked certificates are accepted, although psql checks {}", list.display());
        (
            message,
            "revocation lists are not supported: after a revocation, replace the CA in sslrootcert="
                .to_owned(),
        )
    })
}
