//! TLS certificates for a test server, signed by a throwaway CA.

use std::io;
use std::path::{Path, PathBuf};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose};

/// The only name in a test server's certificate. Its IP address is not covered.
pub const HOST: &str = "localhost";

/// The certificate files in a server's directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificates {
    /// The CA certificate.
    pub ca: PathBuf,
    /// The server's certificate.
    pub certificate: PathBuf,
    /// The server's key.
    pub key: PathBuf,
}

impl Certificates {
    /// Returns the paths for the server in `folder`.
    #[must_use]
    pub fn of(folder: &Path) -> Self {
        let [ca, certificate, key] = ["ca.pem", "server.pem", "server.key"].map(|name| folder.join(name));
        Self { ca, certificate, key }
    }

    /// Creates the files unless they exist.
    pub(super) fn make(&self) -> io::Result<()> {
        let Self { ca, certificate, key } = self;
        if key.exists() {
            return Ok(());
        }
        let authority = authority()?;
        let own_key = KeyPair::generate().map_err(io::Error::other)?;
        let params = CertificateParams::new([HOST.to_owned()]).map_err(io::Error::other)?;
        let own = params.signed_by(&own_key, &authority).map_err(io::Error::other)?;
        std::fs::write(ca, authority.pem())?;
        std::fs::write(certificate, own.pem())?;
        std::fs::write(key, own_key.serialize_pem())
    }
}

/// Creates a self-signed CA.
///
/// # Errors
///
/// Fails if key generation fails.
pub fn authority() -> io::Result<CertifiedIssuer<'static, KeyPair>> {
    let key = KeyPair::generate().map_err(io::Error::other)?;
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params.distinguished_name.push(DnType::CommonName, "an authority for tests");
    CertifiedIssuer::self_signed(params, key).map_err(io::Error::other)
}
