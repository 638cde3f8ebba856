//! The system's CAs, which a caller's `SSL_CERT_FILE` and `SSL_CERT_DIR` replace.

use std::path::PathBuf;

use crate::store_support::Lookup;

const FILE: &str = "SSL_CERT_FILE";
const DIRECTORIES: &str = "SSL_CERT_DIR";

/// Where a store finds the system's CAs. The default is wherever the process does.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SystemCas {
    file: Option<PathBuf>,
    directories: Vec<PathBuf>,
}

impl SystemCas {
    /// Returns the places that these variables name, unless the process's name the same.
    #[must_use]
    pub fn named_by(variables: Lookup<'_>) -> Self {
        if [FILE, DIRECTORIES].into_iter().all(|name| variables(name) == std::env::var_os(name)) {
            return Self::default();
        }
        let is_set = |path: &PathBuf| !path.as_os_str().is_empty();
        let file = variables(FILE).map(PathBuf::from).filter(is_set);
        let directories = variables(DIRECTORIES).unwrap_or_default();
        let directories = std::env::split_paths(&directories).filter(is_set).collect();
        Self { file, directories }
    }

    /// Reads the certificates that a caller has named. Returns `None` if the process's apply.
    #[cfg(feature = "tls")]
    #[must_use]
    pub fn of_caller(&self) -> Option<Vec<rustls::pki_types::CertificateDer<'static>>> {
        use rustls_native_certs::load_certs_from_paths;

        if *self == Self::default() {
            return None;
        }
        let mut found = load_certs_from_paths(self.file.as_deref(), None).certs;
        for directory in &self.directories {
            found.extend(load_certs_from_paths(None, Some(directory)).certs);
        }
        Some(found)
    }
}

/// Encodes certificates for a driver that takes only PEM.
#[cfg(feature = "tls")]
#[must_use]
pub fn to_pem(certificates: &[rustls::pki_types::CertificateDer<'_>]) -> String {
    use base64::Engine as _;

    let blocks = certificates.iter().map(|certificate| {
        let encoded = base64::engine::general_purpose::STANDARD.encode(certificate);
        ["-----BEGIN CERTIFICATE-----\n", &encoded, "\n-----END CERTIFICATE-----\n"].concat()
    });
    blocks.collect()
}
