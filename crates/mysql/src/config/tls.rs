//! The TLS options of the `mysql` client, and their spellings in other drivers.

use leasehold_core::store_support::client_identity;
use leasehold_core::{StoreUrl, UrlError};
use leasehold_sql::{aliased, invalid_option};
use sqlx::mysql::{MySqlConnectOptions, MySqlSslMode};

/// The values of `ssl-mode`, from the weakest to the strictest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Mode {
    Disabled,
    Preferred,
    Required,
    VerifyCa,
    VerifyIdentity,
}

/// Options of other drivers that take a boolean, with the modes that `true` and `false` ask for.
const SWITCHES: [(&str, Option<Mode>, Option<Mode>); 9] = [
    ("ssl", Some(Mode::VerifyIdentity), Some(Mode::Disabled)),
    ("tls", Some(Mode::VerifyIdentity), Some(Mode::Disabled)),
    ("useSSL", Some(Mode::Required), Some(Mode::Disabled)),
    ("requireSSL", Some(Mode::Required), None),
    ("verifyServerCertificate", Some(Mode::VerifyCa), None),
    ("ssl_disabled", Some(Mode::Disabled), None),
    ("ssl_verify_cert", Some(Mode::VerifyCa), None),
    ("ssl_verify_identity", Some(Mode::VerifyIdentity), Some(Mode::Preferred)),
    ("ssl_check_hostname", Some(Mode::VerifyIdentity), Some(Mode::Preferred)),
];

/// Applies the URL's TLS options, and reads the files that they name.
pub(super) fn configure(
    url: &StoreUrl,
    options: MySqlConnectOptions,
) -> Result<MySqlConnectOptions, UrlError> {
    let name = |names: &[&'static str]| aliased(url, names).map(|found| found.map(|(name, _)| name));
    let mut ca = name(&["ca", "ssl-ca", "ssl_ca", "sslca"])?;
    let mut cert = name(&["cert", "ssl-cert", "ssl_cert", "sslcert"])?;
    let key = name(&["key", "ssl-key", "ssl_key", "sslkey"])?;
    // In Prisma's URLs, `sslcert` names the server's CA.
    if cert == Some("sslcert") && key.is_none() && ca.is_none() {
        ca = cert.take();
    }
    let mut options = options.ssl_mode(match mode(url, ca)? {
        Mode::Disabled => MySqlSslMode::Disabled,
        Mode::Preferred => MySqlSslMode::Preferred,
        Mode::Required => MySqlSslMode::Required,
        Mode::VerifyCa => MySqlSslMode::VerifyCa,
        Mode::VerifyIdentity => MySqlSslMode::VerifyIdentity,
    });
    let read = |name: Option<&str>| name.map_or(Ok(None), |name| url.file(name));
    if let Some(ca) = read(ca)? {
        options = options.ssl_ca_from_pem(ca);
    }
    if let Some((cert, key)) = client_identity(read(cert)?, read(key)?)? {
        options = options.ssl_client_cert_from_pem(cert).ssl_client_key_from_pem(key);
    }
    Ok(options)
}

/// Returns the strictest mode that the URL asks for. `ca` is the option that names a CA file.
fn mode(url: &StoreUrl, ca: Option<&str>) -> Result<Mode, UrlError> {
    let mut asked = None;
    for name in ["ssl-mode", "ssl_mode", "sslmode", "sslMode", "sslaccept"] {
        asked = asked.max(url.options.get(name).map(|value| parse_mode(name, value)).transpose()?);
    }
    for (name, on, off) in SWITCHES {
        let Some(value) = url.options.get(name) else { continue };
        asked = asked.max(match &*value.to_ascii_lowercase() {
            "true" | "1" => on,
            "false" | "0" => off,
            _ => Some(parse_mode(name, value)?),
        });
    }
    let is_explicit =
        url.options.get("ssl-mode").is_some_and(|value| value.eq_ignore_ascii_case("verify_ca"));
    match (asked, ca) {
        (None, None) => Ok(Mode::Preferred),
        (None, Some(_)) => Ok(Mode::VerifyIdentity),
        // Anyone can get a certificate from a public CA, so only its host name identifies the server.
        (Some(Mode::VerifyCa), None) if !is_explicit => Ok(Mode::VerifyIdentity),
        (Some(mode), None) | (Some(mode @ (Mode::VerifyCa | Mode::VerifyIdentity)), Some(_)) => Ok(mode),
        (Some(Mode::Disabled), Some(name)) | (Some(_), Some(name @ "ca")) => Err(UrlError::new(
            format!("{name}= has no effect with this ssl-mode"),
            "leave ssl-mode= out, or write verify_ca",
        )),
        // Hosting platforms pair `ssl-ca` with `REQUIRED`. The file must not go unused.
        (Some(Mode::Preferred | Mode::Required), Some(_)) => Ok(Mode::VerifyCa),
    }
}

fn parse_mode(name: &str, value: &str) -> Result<Mode, UrlError> {
    match &*value.to_ascii_lowercase().replace('-', "_").replace(' ', "") {
        "disabled" | "disable" => Ok(Mode::Disabled),
        "preferred" | "prefer" => Ok(Mode::Preferred),
        "required" | "require" | "trust" | "skip_verify" | "accept_invalid_certs" => Ok(Mode::Required),
        r#"{"rejectunauthorized":false}"# => Ok(Mode::Required),
        "verify_ca" => Ok(Mode::VerifyCa),
        "verify_identity" | "verify_full" | "strict" | r#"{"rejectunauthorized":true}"# => {
            Ok(Mode::VerifyIdentity)
        }
        // `ssl=` may hold JSON with a key in it, so its value is not quoted.
        _ => Err(invalid_option(
            name,
            if value.contains('{') { "{..}" } else { value },
            "write ssl-mode= with disabled, preferred, required, verify_ca or verify_identity",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strictest_option_decides_the_mode() {
        for (query, ca, expected) in [
            ("", None, Some(Mode::Preferred)),
            ("", Some("ca"), Some(Mode::VerifyIdentity)),
            ("ssl-mode=VERIFY_CA", Some("ca"), Some(Mode::VerifyCa)),
            ("ssl-mode=verify_ca", None, Some(Mode::VerifyCa)),
            ("sslMode=VERIFY_CA", None, Some(Mode::VerifyIdentity)),
            ("ssl-mode=REQUIRED", Some("ssl-ca"), Some(Mode::VerifyCa)),
            ("ssl_check_hostname=False", Some("ssl_ca"), Some(Mode::VerifyCa)),
            ("sslaccept=strict", None, Some(Mode::VerifyIdentity)),
            (r#"ssl={"rejectUnauthorized":true}"#, None, Some(Mode::VerifyIdentity)),
            ("tls=skip-verify", None, Some(Mode::Required)),
            ("useSSL=false", None, Some(Mode::Disabled)),
            ("useSSL=false&sslMode=REQUIRED", None, Some(Mode::Required)),
            ("useSSL=true&verifyServerCertificate=false", None, Some(Mode::Required)),
            ("useSSL=false", Some("ssl-ca"), None),
            ("ssl-mode=required", Some("ca"), None),
            ("tls=custom", None, None),
        ] {
            let url = format!("mysql://me@db/app?{query}").parse().unwrap();
            assert_eq!(mode(&url, ca).ok(), expected, "{query} {ca:?}");
        }
    }
}
