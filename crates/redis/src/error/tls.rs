//! Explains TLS errors.

use std::error::Error as StdError;
use std::io;
use std::sync::Arc;

use leasehold_core::StoreErrorKind;
use redis::RedisError;
use rustls::{AlertDescription, CertificateError};

/// The description of a TLS failure.
pub(crate) struct TlsFailure {
    pub(crate) kind: StoreErrorKind,
    pub(crate) message: String,
    pub(crate) help: &'static str,
}

/// Describes a TLS error. Returns `None` for any other error.
pub(crate) fn describe(error: &RedisError) -> Option<TlsFailure> {
    let denied = |message: String, help| TlsFailure { kind: StoreErrorKind::Denied, message, help };
    let cause = cause(error)?;
    let inside_io = || cause.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref();
    let Some(error) = cause.downcast_ref::<rustls::Error>().or_else(inside_io) else {
        // The client library reports an unreadable trust store and an invalid server name as I/O errors too.
        return (error.is_io_error() && !cause.is::<io::Error>()).then(|| {
            denied(
                format!("cannot set up TLS: {cause}"),
                "check the host name in the URL, and this machine's CA certificates (SSL_CERT_FILE, SSL_CERT_DIR)",
            )
        });
    };
    Some(match error {
        rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => denied(
            "the server's certificate is not signed by a trusted CA".to_owned(),
            "add its CA certificate to the URL: ca=/path/ca.pem",
        ),
        rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => denied(
            format!("the server's certificate is for another host: {error}"),
            "use the host name from the certificate in the URL",
        ),
        rustls::Error::InvalidCertificate(_) => denied(
            format!("the server's certificate cannot be trusted: {error}"),
            "check this machine's clock and the certificate: `openssl s_client -connect host:port`",
        ),
        rustls::Error::AlertReceived(
            AlertDescription::CertificateRequired
            | AlertDescription::HandshakeFailure
            | AlertDescription::BadCertificate,
        ) => denied(
            format!("the server rejected the TLS handshake: {error}"),
            "it may require a client certificate, which Leasehold does not send: set tls-auth-clients to no or optional",
        ),
        // Corruption in transit or a server fault: a new connection may work.
        rustls::Error::DecryptError
        | rustls::Error::AlertReceived(
            AlertDescription::BadRecordMac
            | AlertDescription::CloseNotify
            | AlertDescription::InternalError
            | AlertDescription::UserCanceled,
        ) => TlsFailure {
            kind: StoreErrorKind::Unavailable,
            message: format!("the TLS connection failed: {error}"),
            help: "try again; the server's log may say why",
        },
        _ => denied(
            format!("the TLS connection failed: {error}"),
            "check that this port supports TLS 1.2 or later; a port without TLS needs redis:// in the URL",
        ),
    })
}

/// Returns the error that the client library wrapped. It is behind an `Arc`, which the `source` chain does
/// not expose.
pub(crate) fn cause(error: &RedisError) -> Option<&(dyn StdError + Send + Sync + 'static)> {
    error.source()?.downcast_ref::<Arc<dyn StdError + Send + Sync>>().map(Arc::as_ref)
}
