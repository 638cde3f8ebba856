//! TLS certificate verification and its error messages.

use std::time::Duration;

use leasehold_core::{Code, Error, LockName, Store};
use leasehold_harness::servers::certificates::authority;
use leasehold_harness::servers::redis::{self as servers, Redis};
use leasehold_redis::RedisStore;

use crate::support::server::{Server, missing};

/// Starts a TLS server with an optional extra config line, or prints why the test is skipped.
fn server(line: Option<&str>) -> Option<Server> {
    if let Some(why) = missing() {
        eprintln!("skipped: {why}");
        return None;
    }
    let redis = Redis { tls: true, ..Redis::default() };
    Some(Server::like(line.into_iter().fold(redis, Redis::line)).unwrap())
}

async fn look(url: &str) -> Result<(), Error> {
    let store = RedisStore::open(&url.parse()?)?;
    store.inspect(&LockName::parse("secret")?).await.map(|_| ())
}

/// Expects the URL to be rejected and returns the error and its help. Neither may contain the password.
async fn refused(url: &str) -> (String, String) {
    let error = look(url).await.unwrap_err();
    let (told, help) = (error.to_string(), error.help().unwrap_or_default().to_string());
    assert!(!told.contains("hunter2") && !help.contains("hunter2"), "{told}: {help}");
    assert!(!error.outcome_unknown(), "nothing was sent: {told}");
    assert!(!error.is_retryable(), "a configuration error is not an outage: {told}");
    println!("{told}\n  {help}");
    (told, help)
}

#[tokio::test]
async fn whoever_is_signed_by_the_named_authority_is_trusted_and_nobody_else() {
    let Some(server) = server(None) else { return };
    let url = servers::tls_url(server.running());
    look(&url).await.unwrap();

    // The URL names a CA that did not sign the certificate.
    let folder = tempfile::tempdir().unwrap();
    let other = folder.path().join("other.pem");
    std::fs::write(&other, authority().unwrap().pem()).unwrap();
    let (plain, _) = url.split_once('?').unwrap();
    let (told, help) =
        refused(&format!("{}?ca={}", plain.replace("//", "//:hunter2@"), other.display())).await;
    assert!(told.contains("certificate") && help.contains("ca="), "{told}: {help}");

    // Without `ca=`, only the system's CAs are trusted.
    let (told, help) = refused(plain).await;
    assert!(told.contains("certificate") && help.contains("ca="), "{told}: {help}");

    // The CA is right, but the certificate does not name this host.
    let (told, help) = refused(&url.replace("localhost", "127.0.0.1")).await;
    assert!(told.contains("certificate") && help.contains("host"), "{told}: {help}");
}

#[tokio::test]
async fn one_side_that_speaks_tls_and_another_that_does_not_are_told_so() {
    let Some(server) = server(None) else { return };
    let url = servers::tls_url(server.running());
    let (told, help) = refused(&format!("{}?timeout=2s", servers::url(server.running()))).await;
    assert!(help.contains("rediss://"), "{told}: {help}");

    let plain = Server::start(&[]).unwrap();
    let (_, options) = url.split_once('?').unwrap();
    let address = servers::url(plain.running()).replace("redis://127.0.0.1", "rediss://localhost");
    let (told, help) = refused(&format!("{address}?{options}&timeout=2s")).await;
    assert!(help.contains("redis://"), "{told}: {help}");
}

#[tokio::test]
async fn a_file_without_certificates_is_told_when_the_store_is_opened() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "no certificate\n").unwrap();
    let error = look(&format!("rediss://localhost:1?ca={}", file.path().display())).await.unwrap_err();
    let help = error.help().unwrap_or_default().to_string();
    assert_eq!(error.code(), Code::URL, "{error}");
    assert!(error.to_string().contains("ca=") && help.contains("PEM"), "{error}: {help}");
}

#[tokio::test]
async fn a_server_that_wants_a_certificate_from_us_is_told() {
    let Some(server) = server(Some("tls-auth-clients yes")) else { return };
    let (told, help) = refused(&servers::tls_url(server.running())).await;
    assert!(help.contains("tls-auth-clients"), "{told}: {help}");
}

/// The time until the next keepalive probe, in hundredths of a second, of each connection to this local port that has one.
fn keepalive_timers(port: u16) -> Vec<u64> {
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let to_port = rows.filter(|row| row[2].ends_with(&format!(":{port:04X}")));
    to_port.filter_map(|row| u64::from_str_radix(row[5].strip_prefix("02:")?, 16).ok()).collect()
}

#[tokio::test]
async fn connections_with_and_without_tls_use_tcp_keepalive() {
    let Some(secure) = server(None) else { return };
    let plain = Server::start(&[]).unwrap();
    for (server, url) in
        [(&secure, servers::tls_url(secure.running())), (&plain, servers::url(plain.running()))]
    {
        let store = RedisStore::open(&url.parse().unwrap()).unwrap();
        store.inspect(&LockName::parse("idle").unwrap()).await.unwrap();
        let enabled = async {
            // The kernel shows another timer while data is unacknowledged.
            while !keepalive_timers(server.running().address().port()).iter().any(|timer| *timer <= 3000) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(10), enabled).await.expect(&url);
    }
}
