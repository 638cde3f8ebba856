//! If a server or client library bug loses a watch event, the waiter falls back to polling.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{Clock, Release, Store};
use leasehold_testbed::servers::zookeeper::{self, query, url};
use leasehold_testbed::wait;
use leasehold_zookeeper::ZooKeeperStore;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::faults::{claim, end, granted, open, or_skip, server_config, soon, waits};

/// The interval at which a waiter polls regardless of watches.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The request ID (xid) that marks a watch event.
const WATCH_XID: [u8; 4] = (-1_i32).to_be_bytes();

/// Starts a proxy that forwards everything except watch events, which it counts.
async fn drop_watch_events(target: SocketAddr) -> (SocketAddr, Arc<AtomicUsize>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let lost = Arc::new(AtomicUsize::new(0));
    let counter = lost.clone();
    tokio::spawn(async move {
        loop {
            let (client, _) = listener.accept().await.unwrap();
            client.set_nodelay(true).unwrap();
            let (mut from_client, mut to_client) = client.into_split();
            let server = TcpStream::connect(target).await.unwrap();
            let (mut from_server, mut to_server) = server.into_split();
            let counter = counter.clone();
            tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_server).await });
            tokio::spawn(async move {
                while let Some(packet) = packet(&mut from_server).await {
                    if packet.get(4..8) == Some(&WATCH_XID) {
                        counter.fetch_add(1, Ordering::SeqCst);
                    } else if to_client.write_all(&packet).await.is_err() {
                        return;
                    }
                }
            });
        }
    });
    (address, lost)
}

/// Reads the next packet, including its length prefix.
pub(super) async fn packet(from: &mut (impl AsyncRead + Unpin)) -> Option<Vec<u8>> {
    let length = from.read_u32().await.ok()?;
    let mut packet = vec![0; 4 + usize::try_from(length).ok()?];
    packet[..4].copy_from_slice(&length.to_be_bytes());
    from.read_exact(&mut packet[4..]).await.ok()?;
    Some(packet)
}

#[tokio::test]
async fn waiter_polls_when_its_watch_event_is_lost() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let (address, lost) = drop_watch_events(server.address()).await;
    let store = open(&url(&server));
    let clock = Clock::frozen();
    let proxied = ZooKeeperStore::open_with(
        &zookeeper::url_at(&server, address).parse().unwrap(),
        clock.clone(),
        PROCESS_VARIABLES,
    )
    .unwrap();
    let held = claim("job");
    let waiter = claim("job");
    granted(&store, &held).await;
    let cursor = waits(&proxied, &waiter).await;
    let turn = proxied.changed(&waiter.name, &cursor);
    let release_unnoticed = async {
        wait::until_async("the watch is set", async || {
            query(&server, "wchs").unwrap().contains("Total watches:1")
        })
        .await;
        assert_eq!(end(&store, &held).await, Release::Released);
        wait::until_async("the watch event is dropped", async || lost.load(Ordering::SeqCst) != 0).await;
        // The reply that set the watch has arrived, but its request times out with the clock unless it has been read.
        // That takes one turn of this runtime each for the socket, the session's task and the waiter.
        for _ in 0..3 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        clock.advance(POLL_INTERVAL);
    };
    let (turn, ()) =
        tokio::join!(soon("the waiter polls although its watch is silent", turn), release_unnoticed);
    turn.unwrap();
    granted(&proxied, &waiter).await;
}
