//! The kinds of certificate that a test server can present.

use std::io;

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, SigningKey as _, date_time_ymd};

use super::{Certificates, HOST};

/// The kind of a server's certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum CertificateKind {
    /// Signed by a separate CA.
    #[default]
    Issued,
    /// Self-signed and marked as a CA, as `openssl req -x509` makes it.
    SelfSigned,
    /// Like [`SelfSigned`](Self::SelfSigned), but expired.
    Expired,
    /// Self-signed X.509 version 1, as OpenSSL before 3.2 makes it without extensions.
    Version1,
}

impl CertificateKind {
    /// Creates the files unless they exist.
    ///
    /// # Errors
    ///
    /// Fails if they cannot be written.
    pub fn make(self, files: &Certificates) -> io::Result<()> {
        if self == Self::Issued || files.key.exists() {
            return files.make();
        }
        let key = KeyPair::generate().map_err(io::Error::other)?;
        let mut params = CertificateParams::new([HOST.to_owned()]).map_err(io::Error::other)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        if self == Self::Expired {
            params.not_after = date_time_ymd(2000, 1, 1);
        }
        let pem = match self {
            Self::Version1 => version_1(&key)?,
            _ => params.self_signed(&key).map_err(io::Error::other)?.pem(),
        };
        std::fs::write(&files.ca, &pem)?;
        std::fs::write(&files.certificate, pem)?;
        std::fs::write(&files.key, key.serialize_pem())
    }
}

/// Encodes the certificate by hand, because rcgen writes only version 3.
fn version_1(key: &KeyPair) -> io::Result<String> {
    const SEQUENCE: u8 = 0x30;
    let ecdsa_with_sha256 = der(SEQUENCE, &[&der(0x06, &[b"\x2a\x86\x48\xce\x3d\x04\x03\x02"])]);
    let common_name = der(SEQUENCE, &[&der(0x06, &[b"\x55\x04\x03"]), &der(0x0c, &[HOST.as_bytes()])]);
    let name = der(SEQUENCE, &[&der(0x31, &[&common_name])]);
    let validity = der(SEQUENCE, &[&der(0x17, &[b"000101000000Z"]), &der(0x17, &[b"491231000000Z"])]);
    let serial = der(0x02, &[&[1]]);
    let public_key = rcgen::PublicKeyData::subject_public_key_info(key);
    let body = der(SEQUENCE, &[&serial, &ecdsa_with_sha256, &name, &validity, &name, &public_key]);
    let signature = der(0x03, &[&[0], &key.sign(&body).map_err(io::Error::other)?]);
    let certificate = der(SEQUENCE, &[&body, &ecdsa_with_sha256, &signature]);
    let lines: Vec<_> = certificate.chunks(48).map(base64).collect();
    Ok(format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n")))
}

fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let header = match content.len().to_be_bytes() {
        [.., 0, low @ ..0x80] => vec![tag, low],
        [.., 0, low] => vec![tag, 0x81, low],
        [.., high, low] => vec![tag, 0x82, high, low],
    };
    [header, content].concat()
}

fn base64(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let groups = bytes.chunks(3).flat_map(|group| {
        let bits =
            (0..3).fold(0, |bits, index| (bits << 8) | group.get(index).map_or(0, |byte| usize::from(*byte)));
        (0..4).map(move |index| {
            if index > group.len() { '=' } else { char::from(DIGITS[(bits >> (18 - 6 * index)) & 63]) }
        })
    });
    groups.collect()
}
