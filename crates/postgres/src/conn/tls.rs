//! TLS configuration and certificate verification.

use std::sync::Arc;

use leasehold_core::UrlError;
use leasehold_sql::Result;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, ring, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use tokio_postgres::Socket;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::config::{Settings, TlsMode};

/// A TLS stream.
pub(crate) type Stream = <MakeRustlsConnect as MakeTlsConnect<Socket>>::Stream;

/// The TLS connector for new connections.
#[derive(Clone)]
pub(crate) struct TlsConfig(MakeRustlsConnect);

impl TlsConfig {
    pub(crate) fn new(settings: &Settings) -> Result<Self, UrlError> {
        let provider = Arc::new(ring::default_provider());
        let config = ClientConfig::builder_with_provider(provider.clone());
        let config = config.with_safe_default_protocol_versions().map_err(|error| {
            UrlError::new(
                format!("cannot initialize TLS: {error}"),
                "TLS is broken in this build; sslmode=disable connects without it",
            )
        })?;
        let config = if settings.tls == TlsMode::Verified {
            config.with_root_certificates(root_store(settings.ca.as_deref())?)
        } else {
            config.dangerous().with_custom_certificate_verifier(Arc::new(AcceptAnyCertificate(provider)))
        };
        Ok(Self(MakeRustlsConnect::new(config.with_no_client_auth())))
    }

    pub(crate) fn connector(&self) -> MakeRustlsConnect {
        self.0.clone()
    }
}

fn root_store(ca: Option<&[u8]>) -> Result<RootCertStore, UrlError> {
    let mut roots = RootCertStore::empty();
    let Some(ca) = ca else {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        return Ok(roots);
    };
    for certificate in CertificateDer::pem_slice_iter(ca) {
        let added = certificate.map_err(|error| error.to_string());
        added.and_then(|one| roots.add(one).map_err(|error| error.to_string())).map_err(|why| {
            UrlError::new(format!("invalid sslrootcert= file: {why}"), "use a file of PEM certificates")
        })?;
    }
    if roots.is_empty() {
        let help = "use a file of PEM certificates";
        return Err(UrlError::new("the sslrootcert= file contains no certificate", help));
    }
    Ok(roots)
}

/// Accepts any certificate, as `prefer` and `require` do in libpq. This prevents passive eavesdropping but
/// does not authenticate the server.
#[derive(Debug)]
struct AcceptAnyCertificate(Arc<CryptoProvider>);

impl ServerCertVerifier for AcceptAnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signed, &self.0.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signed, &self.0.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
