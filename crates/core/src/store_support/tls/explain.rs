//! Explains TLS errors.

use rustls::{AlertDescription, CertificateError};

use crate::{StoreErrorKind, UrlError};

/// Returns the kind of a TLS error, and its message with advice.
#[must_use]
pub fn explain_tls(error: &rustls::Error) -> (StoreErrorKind, UrlError) {
    let denied = |message: String, help| (StoreErrorKind::Denied, UrlError::new(message, help));
    match error {
        rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => denied(
            "the server's certificate is not signed by a trusted CA".to_owned(),
            "name the CA that signed it in the URL: ca=/path/ca.pem",
        ),
        rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => denied(
            format!("the server's certificate is for another host: {error}"),
            "use the host name from the certificate in the URL, or in server_name=; if it has none, add \
             tls_verify=ca and ca=",
        ),
        rustls::Error::InvalidCertificate(_) => denied(
            format!("the server's certificate cannot be trusted: {error}"),
            "check this machine's clock and the certificate; name a self-signed one in ca=, and replace \
             one of X.509 version 1 (see `leasehold explain LH0103`)",
        ),
        rustls::Error::AlertReceived(
            AlertDescription::CertificateRequired
            | AlertDescription::HandshakeFailure
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateUnknown
            | AlertDescription::DecryptError
            | AlertDescription::UnknownCA
            | AlertDescription::UnsupportedCertificate,
        ) => denied(
            format!("the server rejected the TLS handshake: {error}"),
            "set cert= and key= to a client certificate that the server trusts",
        ),
        rustls::Error::General(reason) => denied(
            format!("cannot set up TLS: {reason}"),
            "check this machine's CA certificates (SSL_CERT_FILE, SSL_CERT_DIR), or add ca=/path/ca.pem",
        ),
        // Corruption in transit or a server fault: a new connection may work.
        rustls::Error::DecryptError
        | rustls::Error::AlertReceived(
            AlertDescription::BadRecordMac
            | AlertDescription::CloseNotify
            | AlertDescription::InternalError
            | AlertDescription::UserCanceled,
        ) => (
            StoreErrorKind::Unavailable,
            UrlError::new(
                format!("the TLS connection failed: {error}"),
                "try again; the server's log may say why",
            ),
        ),
        _ => denied(
            format!("the TLS connection failed: {error}"),
            "check that this port supports TLS 1.2 or later; a port without TLS needs a URL without it",
        ),
    }
}
