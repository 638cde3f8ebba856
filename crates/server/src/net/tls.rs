//! Loads the server's certificate.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

use leasehold::{Code, ConfigError};
use rustls::ServerConfig;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

pub(crate) fn load(certificate: &Path, key: &Path) -> Result<Arc<ServerConfig>, ConfigError> {
    let invalid = |path: &Path, problem: &dyn Display| {
        ConfigError::new(format!("cannot use {} for TLS: {problem}", path.display()))
            .code(Code::CONFIG)
            .help("--tls-cert is a PEM certificate chain, and --tls-key its unencrypted PEM key")
    };
    // Other errors may quote the file.
    let unreadable = |path: &Path, error: pem::Error| match error {
        pem::Error::Io(error) => invalid(path, &error),
        _ => invalid(path, &"it is not a PEM file of that kind"),
    };
    let chain = CertificateDer::pem_file_iter(certificate).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let chain = chain.map_err(|error| unreadable(certificate, error))?;
    let secret = PrivateKeyDer::from_pem_file(key).map_err(|error| unreadable(key, error))?;
    let builder = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let config = builder
        .with_safe_default_protocol_versions()
        .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, secret));
    let mut config = config.map_err(|error| invalid(certificate, &error))?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}
