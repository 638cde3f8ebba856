//! TLS support: validates CA files, explains TLS errors and detects whether a port uses TLS.

use std::error::Error as StdError;
use std::io;
use std::sync::Arc;

use leasehold_core::StoreErrorKind;
use redis::RedisError;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{AlertDescription, CertificateError, RootCertStore};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::dial::Wire;

/// Returns the reason why a CA file is unusable, if it is. Without this check, a file with no certificates
/// would go unnoticed until a server was rejected.
pub(crate) fn wrong_with(ca: &[u8]) -> Option<String> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(ca) {
        let added = certificate.map_err(|error| error.to_string());
        if let Err(why) = added.and_then(|one| roots.add(one).map_err(|error| error.to_string())) {
            return Some(why);
        }
    }
    roots.is_empty().then(|| "the file contains no certificate".to_owned())
}

/// The description of a TLS failure.
pub(crate) struct Said {
    pub(crate) kind: StoreErrorKind,
    pub(crate) message: String,
    pub(crate) help: &'static str,
}

/// Describes a TLS error. Returns `None` for any other error.
pub(crate) fn said(error: &RedisError) -> Option<Said> {
    let denied = |message: String, help| Said { kind: StoreErrorKind::Denied, message, help };
    let cause = cause(error)?;
    let of_io = || cause.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref();
    let Some(error) = cause.downcast_ref::<rustls::Error>().or_else(of_io) else {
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
        ) => Said {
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

/// Detects whether the peer uses TLS. Returns `None` if the result is inconclusive.
///
/// The probe is both a TLS record with an invalid handshake message and an unknown inline command, so a TLS
/// server replies with an alert and a plaintext Redis with an error. It carries no credentials.
pub(crate) async fn speaks_tls(mut wire: Box<dyn Wire>) -> Option<bool> {
    // A handshake record of 257 bytes. Redis stops looking for the end of a line at a zero byte, so there is none.
    let probe = [&b"\x16\x03\x01\x01\x01"[..], &[b'?'; 255], b"\r\n"].concat();
    wire.write_all(&probe).await.ok()?;
    wire.flush().await.ok()?;
    let mut reply = [0; 2];
    wire.read_exact(&mut reply).await.ok()?;
    match reply {
        [0x15, 0x03] => Some(true),
        [b'-', b'A'..=b'Z'] => Some(false),
        _ => None,
    }
}
