//! TLS certificates for a test server, signed by a throwaway CA.

mod kind;

use std::io;
use std::path::{Path, PathBuf};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose};

pub use self::kind::CertificateKind;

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

    /// Creates the files of an unrelated CA in a new directory inside `folder`.
    ///
    /// # Errors
    ///
    /// Fails if they cannot be written.
    pub fn untrusted(folder: &Path) -> io::Result<Self> {
        std::fs::create_dir(folder.join("untrusted"))?;
        let files = Self::of(&folder.join("untrusted"));
        files.make().map(|()| files)
    }

    /// Returns the URL options that present this certificate. A server accepts its own from a client.
    #[must_use]
    pub fn identity(&self) -> String {
        format!("cert={}&key={}", self.certificate.display(), self.key.display())
    }

    /// Overwrites the files with those of `newer`.
    ///
    /// # Errors
    ///
    /// Fails if they cannot be copied.
    pub fn rotate_to(&self, newer: &Self) -> io::Result<()> {
        std::fs::copy(&newer.ca, &self.ca)?;
        std::fs::copy(&newer.certificate, &self.certificate)?;
        std::fs::copy(&newer.key, &self.key).map(drop)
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
