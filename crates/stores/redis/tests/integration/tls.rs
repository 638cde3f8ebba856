//! TLS certificate verification and its error messages.

use std::time::Duration;

use leasehold_core::{Code, Error, LockName, Store};
use leasehold_redis::RedisStore;
use leasehold_testbed::servers::certificates::{CertificateKind, Certificates, HOST, authority};
use leasehold_testbed::servers::patient;
use leasehold_testbed::servers::redis::{self as servers, LOGIN, Redis};
use leasehold_testbed::wait;

use crate::support::server::{Server, skip_reason};

/// Starts a TLS server with an optional extra config line, or prints why the test is skipped.
fn server(line: Option<&str>) -> Option<Server> {
    if let Some(reason) = skip_reason() {
        leasehold_testbed::servers::skip(reason);
        return None;
    }
    let redis = Redis { tls: true, ..Redis::default() };
    Some(Server::with_config(line.into_iter().fold(redis, Redis::line)).unwrap())
}

async fn inspect(url: &str) -> Result<(), Error> {
    let store = RedisStore::open(&patient(url).parse()?)?;
    store.inspect(&LockName::parse("secret")?).await.map(|_| ())
}

/// Expects the URL to be rejected and returns the error and its help. Neither may contain the password.
async fn rejection(url: &str) -> (String, String) {
    let error = inspect(url).await.unwrap_err();
    let text = error.to_string();
    let help = error.help().unwrap_or_default().to_string();
    assert!(!text.contains("hunter2") && !help.contains("hunter2"), "{text}: {help}");
    assert!(!error.outcome_unknown(), "nothing was sent: {text}");
    assert!(!error.is_retryable(), "a configuration error is not an outage: {text}");
    println!("{text}\n  {help}");
    (text, help)
}

#[tokio::test]
async fn trusts_only_the_named_ca() {
    let Some(server) = server(None) else { return };
    let url = servers::tls_url(server.running());
    inspect(&url).await.unwrap();

    // The URL names a CA that did not sign the certificate.
    let folder = tempfile::tempdir().unwrap();
    let other = folder.path().join("other.pem");
    std::fs::write(&other, authority().unwrap().pem()).unwrap();
    let (plain, _) = url.split_once('?').unwrap();
    let (text, help) =
        rejection(&format!("{}?ca={}", plain.replace(LOGIN, ":hunter2@"), other.display())).await;
    assert!(text.contains("certificate") && help.contains("ca="), "{text}: {help}");

    // Without `ca=`, only the system's CAs are trusted.
    let (text, help) = rejection(plain).await;
    assert!(text.contains("certificate") && help.contains("ca="), "{text}: {help}");

    // The CA is right, but the certificate does not name this host.
    let (text, help) = rejection(&url.replace("localhost", "127.0.0.1")).await;
    assert!(text.contains("certificate") && help.contains("host"), "{text}: {help}");
}

#[tokio::test]
async fn tls_mismatch_is_explained() {
    let Some(server) = server(None) else { return };
    let url = servers::tls_url(server.running());
    let (text, help) = rejection(&format!("{}?timeout=2s", servers::url(server.running()))).await;
    assert!(help.contains("rediss://"), "{text}: {help}");

    let plain = Server::start(&[]).unwrap();
    let (_, options) = url.split_once('?').unwrap();
    let address = servers::url(plain.running()).replace("redis:", "rediss:").replace("127.0.0.1", HOST);
    let (text, help) = rejection(&format!("{address}?{options}&timeout=2s")).await;
    assert!(help.contains("redis://"), "{text}: {help}");
}

#[tokio::test]
async fn empty_ca_file_fails_on_open() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "no certificate\n").unwrap();
    let error = inspect(&format!("rediss://localhost:1?ca={}", file.path().display())).await.unwrap_err();
    let help = error.help().unwrap_or_default().to_string();
    assert_eq!(error.code(), Code::URL, "{error}");
    assert!(error.to_string().contains("ca=") && help.contains("PEM"), "{error}: {help}");
}

#[tokio::test]
async fn required_client_certificate_is_explained() {
    let Some(server) = server(Some("tls-auth-clients yes")) else { return };
    let (text, help) = rejection(&servers::tls_url(server.running())).await;
    assert!(help.contains("cert="), "{text}: {help}");
}

#[tokio::test]
async fn client_certificate_is_presented_and_rotated() {
    let Some(server) = server(Some("tls-auth-clients yes\ntls-session-caching no")) else { return };
    let server = server.running();
    let name = LockName::parse("job").unwrap();
    let own = Certificates::untrusted(server.folder()).unwrap();
    let [ca, cert, key] = [&own.ca, &own.certificate, &own.key].map(|path| path.display());
    let options = format!("timeout=20s&ssl_ca_certs={ca}&ssl_certfile={cert}&ssl_keyfile={key}");
    let url = format!("rediss://{LOGIN}{HOST}:{}?{options}", server.address().port());
    let (_, help) = rejection(&format!("{}&timeout=20s&{}", servers::tls_url(server), own.identity())).await;
    assert!(help.contains("cert="), "{help}");
    let store = RedisStore::open(&url.parse().unwrap()).unwrap();
    assert!(!store.inspect(&name).await.unwrap_err().is_retryable());
    own.rotate_to(&Certificates::of(server.folder())).unwrap();
    store.inspect(&name).await.unwrap();

    // A holder learns at once that its connection has closed, and a half-written rotation does no harm.
    std::fs::write(&own.key, "").unwrap();
    servers::query(server, &["CLIENT", "KILL", "TYPE", "normal"]).unwrap();
    tokio::time::timeout(Duration::from_secs(60), store.suspected_loss()).await.unwrap();
    store.inspect(&name).await.unwrap();
    assert!(inspect(&url).await.unwrap_err().to_string().contains("no usable key"));
}

#[tokio::test]
async fn each_kind_of_certificate_is_verified_as_far_as_asked() {
    use CertificateKind::{Expired, Issued, SelfSigned, Version1};

    if let Some(reason) = skip_reason() {
        return leasehold_testbed::servers::skip(reason);
    }
    let queries = ["ca=CA&server_name=localhost", "ca=CA&ssl_check_hostname=false", "ssl_cert_reqs=none"];
    let never =
        ["ca=CA", "ca=CA&server_name=other.invalid", "ssl_check_hostname=false", "ca=OTHER&tls_verify=ca"];
    for (kind, protocol, expected) in [
        (Issued, "TLSv1.3", [true, true, true]),
        (SelfSigned, "TLSv1.3", [true, true, true]),
        (Expired, "TLSv1.3", [false, false, true]),
        (Version1, "TLSv1.3", [false, false, true]),
        (Version1, "TLSv1.2", [false, false, true]),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let files = Certificates::of(folder.path());
        let other = Certificates::untrusted(folder.path()).unwrap();
        kind.make(&files).unwrap();
        let redis = Redis { tls: true, certificates: Some(folder.path().to_owned()), ..Redis::default() };
        let clients = if kind == Expired { "no" } else { "yes" };
        let redis =
            redis.line(format!("tls-protocols {protocol}")).line(format!("tls-auth-clients {clients}"));
        let server = Server::with_config(redis).unwrap();
        for (query, expected) in queries.into_iter().zip(expected).chain(never.map(|query| (query, false))) {
            let file = if query.contains("OTHER") { &other.ca } else { &files.ca };
            let query = query.replace("OTHER", "CA").replace("CA", file.to_str().unwrap());
            let url = format!(
                "rediss://{LOGIN}{}?timeout=20s&{}&{query}",
                server.running().address(),
                files.identity()
            );
            let result = inspect(&url).await.map_err(|error| error.code());
            assert_eq!(
                result,
                if expected { Ok(()) } else { Err(Code::DENIED) },
                "{kind:?} {protocol} {query}"
            );
        }
    }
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
        let store = RedisStore::open(&patient(&url).parse().unwrap()).unwrap();
        store.inspect(&LockName::parse("idle").unwrap()).await.unwrap();
        // The kernel shows another timer while data is unacknowledged.
        let port = server.running().address().port();
        let is_enabled = async || keepalive_timers(port).iter().any(|timer| *timer <= 3000);
        wait::until_async(&format!("{url} has a keep-alive timer"), is_enabled).await;
    }
}
