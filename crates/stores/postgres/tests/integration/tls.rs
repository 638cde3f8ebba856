//! Certificate verification, client certificates and channel binding.

use leasehold_core::Doctor as _;
use leasehold_postgres::PostgresStore;
use leasehold_testbed::servers::certificates::{CertificateKind, Certificates, HOST};
use leasehold_testbed::servers::postgres::{Postgres, url};
use leasehold_testbed::servers::{Server, or_skip};

const IP: &str = "127.0.0.1";

fn start(certificate: CertificateKind, needs_client_certificate: bool) -> Option<Server> {
    let mut config = Postgres::default();
    config.tls = true;
    config.certificate = certificate;
    config.needs_client_certificate = needs_client_certificate;
    or_skip(config.start())
}

/// Returns whether the login succeeds. A failure must be a refusal, not an outage.
async fn connects(server: &Server, host: &str, options: &str) -> bool {
    let url = format!("{}?timeout=20s&{options}", url(server).replace(IP, host));
    let result = PostgresStore::open(&url.parse().unwrap()).unwrap().describe().await;
    result.inspect_err(|error| assert!(!error.is_retryable(), "{options}: {error}")).is_ok()
}

#[tokio::test]
async fn verify_ca_with_a_file_skips_only_the_host_name() {
    let Some(server) = start(CertificateKind::Issued, false) else { return };
    let ca = Certificates::of(server.folder()).ca.display().to_string();
    let stranger = server.folder().join("stranger.pem");
    std::fs::write(&stranger, leasehold_testbed::servers::certificates::authority().unwrap().pem()).unwrap();
    for (host, options, expected) in [
        (HOST, format!("sslmode=verify-full&sslrootcert={ca}"), true),
        (IP, format!("sslmode=verify-ca&sslrootcert={ca}"), true),
        (IP, format!("sslmode=verify-full&sslrootcert={ca}"), false),
        (IP, format!("sslmode=require&sslrootcert={ca}"), false),
        (HOST, format!("sslmode=verify-ca&sslrootcert={}", stranger.display()), false),
        (IP, format!("ca={ca}&server_name={HOST}"), true),
        (HOST, format!("ca={ca}&server_name=other.invalid"), false),
        (IP, format!("ca={ca}&tls_verify=ca"), true),
        (IP, "tls_verify=none".to_owned(), true),
        (HOST, "sslmode=verify-ca".to_owned(), false),
        (HOST, "sslrootcert=system".to_owned(), false),
        (IP, "sslmode=require&channel_binding=require".to_owned(), true),
    ] {
        assert_eq!(connects(&server, host, &options).await, expected, "{host} {options}");
    }
}

#[tokio::test]
async fn required_channel_binding_refuses_a_plain_connection() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let url = format!("{}?timeout=20s&channel_binding=require", url(&server));
    let error = PostgresStore::open(&url.parse().unwrap()).unwrap().describe().await.unwrap_err();
    assert!(error.help().unwrap().contains("channel_binding="), "{error}");
}

#[tokio::test]
async fn client_certificate_is_presented() {
    let Some(server) = start(CertificateKind::Issued, true) else { return };
    // The server accepts any certificate of its CA, including its own.
    let files = Certificates::of(server.folder());
    let identity = format!("sslcert={}&sslkey={}", files.certificate.display(), files.key.display());
    assert!(connects(&server, HOST, &identity).await);
    assert!(!connects(&server, HOST, "sslmode=require").await);
}

#[tokio::test]
async fn self_signed_certificate_is_its_own_authority_until_it_expires() {
    for (certificate, is_valid) in [(CertificateKind::SelfSigned, true), (CertificateKind::Expired, false)] {
        let Some(server) = start(certificate, false) else { return };
        let own = format!("sslrootcert={}", Certificates::of(server.folder()).certificate.display());
        let stranger = server.folder().join("stranger.pem");
        std::fs::write(&stranger, leasehold_testbed::servers::certificates::authority().unwrap().pem())
            .unwrap();
        assert_eq!(connects(&server, HOST, &own).await, is_valid);
        assert_eq!(connects(&server, IP, &format!("{own}&sslmode=verify-ca")).await, is_valid);
        assert!(!connects(&server, IP, &own).await);
        assert!(!connects(&server, HOST, &format!("sslrootcert={}", stranger.display())).await);
    }
}

#[tokio::test]
async fn version_1_certificate_works_where_nothing_is_verified() {
    let Some(server) = start(CertificateKind::Version1, false) else { return };
    assert!(connects(&server, HOST, "sslmode=require").await);
    assert!(!connects(&server, HOST, "sslmode=verify-full").await);
}

#[tokio::test]
async fn rotated_certificates_are_used_by_the_next_connection() {
    let Some(server) = start(CertificateKind::Issued, true) else { return };
    let own = Certificates::untrusted(server.folder()).unwrap();
    let options = format!("timeout=20s&ca={}&{}", own.ca.display(), own.identity());
    let url = format!("{}?{options}", url(&server).replace(IP, HOST));
    let store = PostgresStore::open(&url.parse().unwrap()).unwrap();
    assert!(!store.describe().await.unwrap_err().is_retryable());
    own.rotate_to(&Certificates::of(server.folder())).unwrap();
    store.describe().await.unwrap();
}
