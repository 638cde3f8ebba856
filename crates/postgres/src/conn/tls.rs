//! TLS configuration and certificate verification.

use std::fmt;
use std::sync::Arc;

use leasehold_core::UrlError;
use leasehold_sql::Result;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use tokio_postgres::Socket;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::config::tls::{TlsMode, TlsSettings};

const PEM_HELP: &str = "use a file of PEM certificates";

/// A TLS stream.
pub(crate) type Stream = <MakeRustlsConnect as MakeTlsConnect<Socket>>::Stream;

/// The TLS connector for new connections.
#[derive(Clone)]
pub(crate) struct TlsConfig(MakeRustlsConnect);

impl TlsConfig {
    pub(crate) fn new(settings: &TlsSettings) -> Result<Self, UrlError> {
        let TlsSettings { mode, ca, identity, channel_binding: _ } = settings;
        let provider = Arc::new(ring::default_provider());
        let config = ClientConfig::builder_with_provider(provider.clone());
        let config = config.with_safe_default_protocol_versions().map_err(|error| {
            UrlError::new(
                format!("cannot initialize TLS: {error}"),
                "TLS is broken in this build; sslmode=disable connects without it",
            )
        })?;
        let trust = (*mode >= TlsMode::VerifiedIssuer).then(|| Trust::load(ca.as_deref())).transpose()?;
        let verifier = Verifier {
            trust,
            checks_name: *mode == TlsMode::Verified,
            algorithms: provider.signature_verification_algorithms,
        };
        let config = config.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        let Some((chain, key)) = identity else {
            return Ok(Self(MakeRustlsConnect::new(config.with_no_client_auth())));
        };
        // The parser's error may quote a line of the key.
        let key = PrivateKeyDer::from_pem_slice(key.expose().as_bytes()).map_err(|_| {
            UrlError::new("the sslkey= file contains no usable key", "use a PEM key without a passphrase")
        })?;
        let config = config.with_client_auth_cert(certificates("sslcert", chain)?, key).map_err(|error| {
            let help = "use an X.509 version 3 certificate in sslcert=, and its own key in sslkey=";
            UrlError::new(format!("cannot use the client certificate: {error}"), help)
        })?;
        Ok(Self(MakeRustlsConnect::new(config)))
    }

    pub(crate) fn connector(&self) -> MakeRustlsConnect {
        self.0.clone()
    }
}

impl fmt::Debug for TlsConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsConfig").finish_non_exhaustive()
    }
}

fn certificates(option: &str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, UrlError> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let all = all.map_err(|error| UrlError::new(format!("invalid {option}= file: {error}"), PEM_HELP))?;
    if all.is_empty() {
        return Err(UrlError::new(format!("the {option}= file contains no certificate"), PEM_HELP));
    }
    Ok(all)
}

/// The certificates that a server's must lead to.
#[derive(Debug)]
struct Trust {
    roots: RootCertStore,
    /// The contents of the CA file. A server may present one of them as its own.
    listed: Vec<CertificateDer<'static>>,
}

impl Trust {
    fn load(ca: Option<&[u8]>) -> Result<Self, UrlError> {
        let mut roots = RootCertStore::empty();
        let Some(ca) = ca else {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            return Ok(Self { roots, listed: Vec::new() });
        };
        let listed = certificates("sslrootcert", ca)?;
        for certificate in &listed {
            let added = roots.add(certificate.clone());
            added.map_err(|error| UrlError::new(format!("invalid sslrootcert= file: {error}"), PEM_HELP))?;
        }
        Ok(Self { roots, listed })
    }
}

/// Verifies as much of the server's certificate as the mode asks for.
#[derive(Debug)]
struct Verifier {
    /// `None` accepts any certificate, as `prefer` and `require` do in libpq. That prevents passive
    /// eavesdropping but does not authenticate the server.
    trust: Option<Trust>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

/// Returns whether a certificate was rejected for being marked as a CA, as `openssl req -x509` marks those
/// that it signs. Its validity period is checked before that.
fn is_marked_as_ca(error: &rustls::Error) -> bool {
    // rustls passes this verdict on only as an opaque error.
    matches!(error, rustls::Error::InvalidCertificate(CertificateError::Other(cause))
        if format!("{cause:?}").contains("CaUsedAsEndEntity"))
}

/// Returns the public key of an X.509 version 1 certificate, which rustls parses only as a root.
fn version_1_key(certificate: &CertificateDer<'_>) -> Option<SubjectPublicKeyInfoDer<'static>> {
    const SEQUENCE: u8 = 0x30;
    let mut parsed = RootCertStore::empty();
    parsed.add(certificate.clone()).ok()?;
    // A root keeps the key without its DER header.
    let key = parsed.roots.pop()?.subject_public_key_info;
    let header = match u16::try_from(key.len()).ok()?.to_be_bytes() {
        [0, low @ ..0x80] => vec![SEQUENCE, low],
        [0, low] => vec![SEQUENCE, 0x81, low],
        [high, low] => vec![SEQUENCE, 0x82, high, low],
    };
    Some([header.as_slice(), key.as_ref()].concat().into())
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let Some(Trust { roots, listed }) = &self.trust else { return Ok(ServerCertVerified::assertion()) };
        let parsed = ParsedCertificate::try_from(certificate)?;
        let is_listed = || listed.iter().any(|listed| listed.as_ref() == certificate.as_ref());
        match verify_server_cert_signed_by_trust_anchor(
            &parsed,
            roots,
            intermediates,
            now,
            self.algorithms.all,
        ) {
            Err(error) if is_marked_as_ca(&error) && is_listed() => {}
            result => result?,
        }
        if self.checks_name {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        if ParsedCertificate::try_from(certificate).is_err()
            && let Some(key) = version_1_key(certificate)
        {
            return verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms);
        }
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
