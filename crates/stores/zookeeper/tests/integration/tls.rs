//! `zookeepers://` against a server that demands a client certificate.

use leasehold_conformance::direct::{claim, end, granted, renewed, soon, waits};
use leasehold_core::StoreErrorKind::Denied;
use leasehold_core::{Doctor as _, Health, Renewal, Store as _};
use leasehold_testbed::faults::proxy::{Mode, Proxy};
use leasehold_testbed::servers::certificates::{Certificates, HOST};
use leasehold_testbed::servers::{Port, Server, or_skip};

use crate::support::{assert_error, name, open, server_config, use_lock};

struct TlsServer {
    server: Server,
    port: Port,
    ca: String,
    /// The server's own certificate also serves as a client's.
    identity: String,
}

/// Starts a server that identifies its clients by their certificates.
fn start() -> Option<TlsServer> {
    let port = Port::reserve().unwrap();
    let server = or_skip(server_config().without_login().tls(port.number()).sasl_user("ann", "pw").start())?;
    let Certificates { ca, certificate, key, .. } = Certificates::of(server.folder());
    let identity = format!("cert={}&key={}", certificate.display(), key.display());
    Some(TlsServer { server, port, ca: format!("ca={}", ca.display()), identity })
}

#[tokio::test]
async fn only_a_trusted_server_and_client_connect() {
    let Some(TlsServer { server: _server, port, ca, identity }) = start() else { return };
    let by_name = format!("zookeepers://{HOST}:{}", port.number());
    let by_address = format!("zookeepers://127.0.0.1:{}", port.number());
    let all = format!("{ca}&{identity}");
    for (url, options, advice) in
        [(&by_name, &identity, "ca="), (&by_name, &ca, "cert="), (&by_address, &all, "server_name=")]
    {
        assert_error(&open(url, options).inspect(&name("a")).await.unwrap_err(), Denied, advice);
    }
    use_lock(&open(&by_address, &format!("{all}&server_name={HOST}")), "a").await;
    let store = open(&by_name, &all);
    assert!(store.describe().await.unwrap().contains("TLS on"));
    for check in store.checkup().await.iter().filter(|check| check.name != "sessions") {
        assert_eq!(check.health, Health::Ok, "{check:?}");
    }
}

#[tokio::test]
async fn wrong_scheme_is_not_an_outage() {
    let Some(TlsServer { server, port, ca, identity }) = start() else { return };
    let options = format!("{ca}&{identity}&server_name={HOST}");
    use_lock(&open(&format!("zookeepers://127.0.0.1:{}", port.number()), &options), "a").await;
    for (url, options, advice) in [
        (format!("zookeeper://127.0.0.1:{}", port.number()), "", "zookeepers://"),
        (format!("zookeepers://{}", server.address()), &options, "secureClientPort"),
    ] {
        assert_error(&open(&url, options).inspect(&name("a")).await.unwrap_err(), Denied, advice);
    }
}

#[tokio::test]
async fn session_with_sasl_survives_a_lost_connection() {
    let Some(TlsServer { server, port, ca, identity }) = start() else { return };
    let proxy = Proxy::start((server.address().ip(), port.number()).into(), 1).unwrap();
    let url = format!("zookeepers://ann:pw@{}", proxy.address());
    let store = open(&url, &format!("{ca}&{identity}&server_name={HOST}"));
    let held = claim("job");
    let waiter = claim("job");
    let token = granted(&store, &held).await;
    proxy.set(Mode::Refuse);
    soon("the disconnect is reported", store.suspected_loss()).await;
    proxy.set(Mode::Pass);
    assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
    let cursor = waits(&store, &waiter).await;
    end(&store, &held).await;
    soon("the waiter is woken", store.changed(&waiter.name, &cursor)).await.unwrap();
    granted(&store, &waiter).await;
}
