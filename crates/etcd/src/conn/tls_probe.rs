//! Distinguishes a wrong TLS configuration from an outage.
//!
//! Under TLS 1.3 a server rejects a client certificate after the client has finished its handshake. The gRPC
//! client is writing by then, and often reports only a broken connection. The probe writes nothing, so it
//! gets to read the alert.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::StoreErrorKind;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::config::{Settings, Tls};
use crate::error::Failure;

/// A server that accepts the handshake sends nothing, so the probe ends with this timeout.
const TIMEOUT: Duration = Duration::from_secs(2);
const PLAIN: &str = "check the port, or write etcd:// for plain text";
/// The HTTP/2 connection preface and an empty SETTINGS frame.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// Probes every member, and returns the failure to report if one of them proves the URL's TLS settings wrong.
pub(crate) async fn diagnose_tls(settings: &Settings) -> Option<Failure> {
    let connector = connector(settings.tls.as_ref())?;
    let probes = settings.addresses.iter().map(|address| async {
        tokio::time::timeout(TIMEOUT.min(settings.timeout), probe(settings, &connector, address))
            .await
            .ok()?
    });
    futures_util::future::join_all(probes).await.into_iter().flatten().next()
}

async fn probe(settings: &Settings, connector: &TlsConnector, address: &str) -> Option<Failure> {
    let denied = |message: String| Failure::new(StoreErrorKind::Denied, message);
    let Some(error) = tls_error(connector, address).await else {
        // A plaintext etcd just closes the connection on a handshake, as does a proxy whose backend is down.
        let plain = settings.tls.is_some() && speaks_plain_http2(address).await.unwrap_or(false);
        return plain.then(|| denied(format!("{address} does not use TLS")).help(PLAIN));
    };
    match (&settings.tls, &error) {
        (Some(_), rustls::Error::InvalidMessage(_)) => {
            Some(denied(format!("{address} does not use TLS")).help(PLAIN))
        }
        (Some(_), rustls::Error::AlertReceived(_)) => Some(
            denied(format!("{address} refused the TLS handshake: {error}"))
                .help("set cert= and key= to a client certificate that the cluster trusts"),
        ),
        (Some(_), _) => Some(
            denied(format!("{address}: {error}"))
                .help("check ca= and the host name in the URL, and the server's certificate"),
        ),
        // No CA is trusted here, so a TLS server makes the probe fail with a certificate error.
        (None, rustls::Error::InvalidCertificate(_)) => {
            Some(denied(format!("{address} expects TLS")).help("use etcds://, with ca= for a private CA"))
        }
        (None, _) => None,
    }
}

/// Performs a handshake and reads one byte. Returns `None` on success, or on any failure other than a TLS
/// error.
async fn tls_error(connector: &TlsConnector, address: &str) -> Option<rustls::Error> {
    let host = address.rsplit_once(':')?.0.trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).ok()?;
    let read = async {
        let mut stream = connector.connect(name, TcpStream::connect(address).await?).await?;
        stream.read_u8().await
    };
    let error: io::Error = read.await.err()?;
    error.get_ref()?.downcast_ref().cloned()
}

/// Whether the server answers an unencrypted preface with a SETTINGS frame.
async fn speaks_plain_http2(address: &str) -> io::Result<bool> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(PREFACE).await?;
    let mut header = [0; 9];
    stream.read_exact(&mut header).await?;
    Ok(matches!(header, [0, _, _, 4, _, 0, 0, 0, 0]))
}

fn connector(tls: Option<&Tls>) -> Option<TlsConnector> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match tls {
        Some(Tls { ca: Some(ca), .. }) => certificates(ca),
        Some(Tls { ca: None, .. }) => rustls_native_certs::load_native_certs().certs,
        None => Vec::new(),
    });
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().ok()?;
    let builder = builder.with_root_certificates(roots);
    let mut config = match tls.and_then(|tls| tls.identity.as_ref()) {
        Some((cert, key)) => {
            let key = PrivateKeyDer::from_pem_slice(key.expose().as_bytes()).ok()?;
            builder.with_client_auth_cert(certificates(cert), key).ok()?
        }
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    Some(Arc::new(config).into())
}

fn certificates(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem).flatten().collect()
}
