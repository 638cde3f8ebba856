//! A job with many keys: the API server sends its markers only if they have changed.
#![cfg_attr(xtask, heavy)]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use leasehold_core::{LockName, Marker, MarkerKind, MarkerOutcome, Store as _};
use leasehold_testbed::servers::kubernetes::Kubernetes;
use leasehold_testbed::servers::or_skip;

/// It is far more than the server sends for handshakes and headers.
const OLD_KEYS_BYTES: usize = 100_000;

fn marker(key: &str) -> Marker {
    Marker {
        kind: MarkerKind::Once,
        name: LockName::parse("job").unwrap(),
        key: key.to_owned(),
        by: "host".to_owned(),
        text: String::new(),
        lasting: Duration::from_secs(600),
        age: Duration::ZERO,
    }
}

/// Starts a proxy that adds the bytes of the responses to `sent`, and returns its address.
fn counting_proxy(target: SocketAddr, sent: Arc<AtomicUsize>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let mut server = TcpStream::connect(target).unwrap();
            let mut from_client = client.try_clone().unwrap();
            let mut to_server = server.try_clone().unwrap();
            let sent = sent.clone();
            thread::spawn(move || io::copy(&mut from_client, &mut to_server));
            thread::spawn(move || {
                let mut buffer = vec![0; 1 << 16];
                while let Ok(length @ 1..) = server.read(&mut buffer) {
                    sent.fetch_add(length, Ordering::SeqCst);
                    drop(client.write_all(&buffer[..length]));
                }
            });
        }
    });
    address
}

#[tokio::test]
async fn api_server_sends_markers_only_after_a_change() {
    let Some(cluster) = or_skip(Kubernetes::start()) else { return };
    let sent = Arc::<AtomicUsize>::default();
    let proxy = counting_proxy(cluster.api.address(), sent.clone());
    let stores = [cluster.url_at(proxy), cluster.url()]
        .map(|url| leasehold_kubernetes::open(&format!("{url}&timeout=30s").parse().unwrap()).unwrap());
    let [own, other] = stores.each_ref().map(|store| store.ledger().unwrap());
    let job = LockName::parse("job").unwrap();
    let is_done = async |key| !own.markers_with_key(MarkerKind::Once, &job, key).await.unwrap().is_empty();
    // Returns how many times the server sends the markers for the calls of a run.
    let run = async |key| {
        assert!(!is_done(key).await);
        own.make_room_for(&[marker(key)]).await.unwrap();
        assert_eq!(own.mark(&marker(key)).await.unwrap(), MarkerOutcome::Made);
        assert!(is_done(key).await);
        sent.swap(0, Ordering::SeqCst) / OLD_KEYS_BYTES
    };
    other.mark(&Marker { text: "x".repeat(OLD_KEYS_BYTES), ..marker("old") }).await.unwrap();
    assert_eq!(run("first").await, 2, "one read, and the response to the write");
    assert_eq!(run("second").await, 1, "only the response to the write");

    other.mark(&marker("elsewhere")).await.unwrap();
    assert!(is_done("elsewhere").await);
    for key in ["first", "second", "elsewhere", "old"] {
        assert!(other.unmark(MarkerKind::Once, &job, key).await.unwrap());
        assert!(!is_done(key).await);
    }
}
