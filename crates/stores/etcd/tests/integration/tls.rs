//! TLS verification, authentication, and recovery when the cluster forgets a login.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use leasehold_conformance::direct::{claim, granted};
use leasehold_core::{Check, Clock, Code, Doctor, Error, Health, LockName, Store};
use leasehold_etcd::EtcdStore;
use leasehold_testbed::servers::certificates::{CertificateKind, Certificates, HOST, authority};
use leasehold_testbed::servers::etcd::{Etcd, query};
use leasehold_testbed::servers::{Port, or_skip, require};
use leasehold_testbed::wait;

use crate::fresh::{cycle, fresh_one};
use crate::watches::series;

const TIMEOUT: Duration = Duration::from_secs(30);

async fn inspect_lock(url: &str) -> Result<(), Error> {
    let store = EtcdStore::open(&url.parse()?)?;
    store.inspect(&LockName::parse("secret")?).await.map(|_| ())
}

/// Expects the URL to be denied and returns the error, which must not contain the password.
async fn refused(url: &str) -> Error {
    let error = inspect_lock(url).await.unwrap_err();
    let text = format!("{error} {error:?} {:?}", error.help());
    assert!(!text.contains("hunter2"), "{text}");
    assert!(error.help().is_some() && !error.outcome_unknown(), "{text}");
    assert_eq!(error.code(), Code::DENIED, "{text}");
    error
}

/// An etcd server that requires TLS and a client certificate from its own CA. It is killed on drop.
struct TlsServer {
    child: Child,
    /// The client port and the peer port.
    ports: [Port; 2],
    folder: tempfile::TempDir,
}

impl TlsServer {
    fn start(program: &Path, kind: CertificateKind) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        kind.make(&Certificates::of(folder.path())).unwrap();
        std::fs::write(at("other.pem"), authority().unwrap().pem()).unwrap();
        let ports = [Port::reserve().unwrap(), Port::reserve().unwrap()];
        let port = ports[0].number();
        let peers = ports[1].number();
        let peers = format!("http://127.0.0.1:{peers}");
        let clients = format!("https://127.0.0.1:{port}");
        let file = |name: &str| at(name).display().to_string();
        let child = Command::new(program)
            .args(["--name=m0", "--client-cert-auth", "--log-level=error"])
            .arg(format!("--data-dir={}", file("data")))
            .arg(format!("--listen-client-urls={clients}"))
            .arg(format!("--advertise-client-urls={clients}"))
            .arg(format!("--listen-peer-urls={peers}"))
            .arg(format!("--initial-advertise-peer-urls={peers}"))
            .arg(format!("--initial-cluster=m0={peers}"))
            .arg(format!("--cert-file={}", file("server.pem")))
            .arg(format!("--key-file={}", file("server.key")))
            .arg(format!("--trusted-ca-file={}", file("ca.pem")))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        Self { child, ports, folder }
    }

    fn url(&self, ca: &str, more: &str) -> String {
        let file = |name: &str| self.folder.path().join(name).display().to_string();
        let more = more.replace("CERT", &file("server.pem")).replace("KEY", &file("server.key"));
        format!("etcds://{HOST}:{}?timeout=10s&ca={}{more}", self.ports[0].number(), file(ca))
    }
}

impl Drop for TlsServer {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

async fn wait_until_usable(url: &str) {
    let is_usable = async || inspect_lock(url).await.inspect_err(|error| println!("{error}")).is_ok();
    wait::until_async("the server is usable", is_usable).await;
}

#[tokio::test]
async fn self_signed_certificate_server_name_and_rotation() {
    let Some(program) = or_skip(require("etcd")) else { return };
    let server = TlsServer::start(&program, CertificateKind::SelfSigned);
    let files = Certificates::of(server.folder.path());
    let own = Certificates::untrusted(server.folder.path()).unwrap();
    let url = |files: &Certificates, more: &str| {
        format!("etcds://127.0.0.1:{}?timeout=10s&{}&{more}", server.ports[0].number(), files.identity())
    };
    let ca = format!("ca={}", files.ca.display());
    wait_until_usable(&url(&files, "tls_verify=none")).await;
    inspect_lock(&url(&files, &format!("{ca}&tls_verify=ca"))).await.unwrap();
    refused(&url(&files, &format!("{ca}&server_name=other.invalid"))).await;
    refused(&url(&files, "tls_verify=ca")).await;

    let url = url(&own, &format!("ca={}&server_name={HOST}", own.ca.display()));
    let store = EtcdStore::open(&url.parse().unwrap()).unwrap();
    assert_eq!(store.describe().await.unwrap_err().code(), Code::DENIED);
    own.rotate_to(&files).unwrap();
    store.describe().await.unwrap();
}

#[tokio::test]
async fn only_the_configured_ca_is_trusted() {
    let Some(program) = or_skip(require("etcd")) else { return };
    let mut server = TlsServer::start(&program, CertificateKind::Issued);
    let url = server.url("ca.pem", "&cert=CERT&key=KEY");
    wait_until_usable(&url).await;
    let error = refused(&server.url("other.pem", "&cert=CERT&key=KEY")).await;
    assert!(error.to_string().contains("certificate"), "{error}");
    let error = refused(&url.replace("localhost", "127.0.0.1")).await;
    assert!(error.to_string().contains("certificate"), "{error}");
    // The server requires a client certificate.
    let error = refused(&server.url("ca.pem", "")).await;
    assert!(error.help().unwrap().contains("cert="), "{error}");
    let error = refused(url.replace("etcds://", "etcd://").split('?').next().unwrap()).await;
    assert!(error.help().unwrap().contains("etcds://"), "{error}");
    // A server that is down is an outage.
    drop(server.child.kill());
    drop(server.child.wait());
    assert_eq!(inspect_lock(&url).await.unwrap_err().code(), Code::UNREACHABLE);
}

#[tokio::test]
async fn tls_to_a_plain_text_server_is_refused() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let folder = tempfile::tempdir().unwrap();
    let ca = folder.path().join("ca.pem");
    std::fs::write(&ca, authority().unwrap().pem()).unwrap();
    let error = refused(&format!("etcds://{}?ca={}", server.address(), ca.display())).await;
    assert!(error.help().unwrap().contains("etcd://"), "{error}");
}

fn base64(text: &str) -> &'static str {
    match text {
        "lock/" => "bG9jay8=",
        "lock0" => "bG9jazA=",
        _ => unreachable!(),
    }
}

#[tokio::test]
async fn concurrent_requests_share_one_login() {
    let Some(server) = or_skip(Etcd::default().without_login().arg("--bcrypt-cost=10").start()) else {
        return;
    };
    for (path, body) in [
        ("/v3/auth/user/add", r#"{"name":"root","password":"hunter2"}"#),
        ("/v3/auth/role/add", r#"{"name":"root"}"#),
        ("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#),
        ("/v3/auth/enable", "{}"),
    ] {
        query(&server, path, body).unwrap();
    }
    let url = format!("etcd://root:hunter2@{}?timeout=20s", server.address());
    let store = EtcdStore::open(&url.parse().unwrap()).unwrap();
    let claims: Vec<_> = (0..100).map(|number| claim(&format!("job-{number}"))).collect();
    futures_util::future::join_all(claims.iter().map(|claim| granted(&store, claim))).await;
    assert_eq!(series(&server, r#"grpc_server_started_total{grpc_method="Authenticate""#), 1);
}

#[tokio::test]
async fn minimal_permissions_suffice_and_login_is_repeated_after_a_restart() {
    let Some(mut server) = or_skip(Etcd::default().without_login().start()) else { return };
    let permission = format!(
        r#"{{"name":"locks","perm":{{"permType":"READWRITE","key":"{}","range_end":"{}"}}}}"#,
        base64("lock/"),
        base64("lock0")
    );
    for (path, body) in [
        ("/v3/auth/user/add", r#"{"name":"root","password":"hunter1"}"#),
        ("/v3/auth/role/add", r#"{"name":"root"}"#),
        ("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#),
        ("/v3/auth/user/add", r#"{"name":"me","password":"hunter2"}"#),
        ("/v3/auth/role/add", r#"{"name":"locks"}"#),
        ("/v3/auth/role/grant", &permission),
        ("/v3/auth/user/grant", r#"{"user":"me","role":"locks"}"#),
        ("/v3/auth/enable", "{}"),
    ] {
        query(&server, path, body).unwrap();
    }
    // A login costs the server a bcrypt hash, which is slow on a busy machine.
    let at = server.address();
    let long_timeout = "?timeout=20s";
    assert_eq!(refused(&format!("etcd://{at}")).await.code(), Code::DENIED);
    assert_eq!(refused(&format!("etcd://me:hunter2-not@{at}{long_timeout}")).await.code(), Code::DENIED);
    assert_eq!(refused(&format!("etcd://me:hunter2@{at}/other{long_timeout}")).await.code(), Code::DENIED);
    let store = EtcdStore::open(&format!("etcd://me:hunter2@{at}{long_timeout}").parse().unwrap()).unwrap();
    // Runs every operation that a lock needs and leaves no key behind.
    let name = LockName::parse("job").unwrap();
    assert!(store.baseline(&name).await.unwrap().is_some());
    cycle(&store, 2).await;
    let outside = EtcdStore::open(&format!("etcd://me:hunter2@{at}/other{long_timeout}").parse().unwrap());
    assert_eq!(fresh_one(&outside.unwrap(), &claim("job")).await.unwrap_err().code(), Code::DENIED);
    let checks: Vec<Check> = store.checkup().await;
    assert!(checks.iter().all(|check| check.health != Health::Failed), "{checks:?}");
    // A restart invalidates all logins.
    server.kill();
    server.restart().unwrap();
    let clock = Clock::system();
    let limit = clock.now().after(TIMEOUT * 2);
    while let Err(error) = store.inspect(&name).await {
        assert!(error.code() != Code::DENIED && clock.now() < limit, "{error}");
    }
    assert!(store.baseline(&name).await.unwrap().is_some());
}
