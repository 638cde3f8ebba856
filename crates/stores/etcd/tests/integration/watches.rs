//! Which waiters a release wakes.

use std::io::{Read, Write};
use std::net::TcpStream;

use futures_util::FutureExt;
use leasehold_conformance::direct::{TIMEOUT, claim, end, soon};
use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{Claim, ClaimKind, Clock, Cursor, State, Store};
use leasehold_etcd::EtcdStore;
use leasehold_testbed::servers::etcd::{Etcd, put_all, remove, url};
use leasehold_testbed::servers::{Server, or_skip, patient};
use leasehold_testbed::wait;
use tokio::task::JoinHandle;

const HOLDER: &str = "lock/job/1";

/// Returns the value of the first series that begins with `start`.
pub(crate) fn series(server: &Server, start: &str) -> u64 {
    let mut stream = TcpStream::connect(server.address()).unwrap();
    let mut metrics = String::new();
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    stream.read_to_string(&mut metrics).unwrap();
    metrics.lines().find_map(|line| line.strip_prefix(start)?.rsplit(' ').next()).unwrap().parse().unwrap()
}

fn metric(server: &Server, name: &str) -> u64 {
    series(server, &format!("etcd_debugging_mvcc_{name} "))
}

async fn until_watchers(server: &Server, count: u64) {
    wait::until_async("the watches open", async || metric(server, "watcher_total") == count).await;
}

/// A client with one waiter. Its entry does not expire, and its wait ends only by a notification.
struct Waiter {
    store: EtcdStore,
    claim: Claim,
    cursor: Cursor,
}

impl Waiter {
    async fn join(server: &Server) -> Self {
        let store =
            EtcdStore::open_with(&patient(&url(server)).parse().unwrap(), Clock::frozen(), PROCESS_VARIABLES)
                .unwrap();
        let claim = claim("job");
        let status = store.claim(&claim, ClaimKind::SlowLink(3 * TIMEOUT)).await.unwrap();
        assert!(matches!(status.state, State::Waiting { .. }), "{status:?}");
        Self { store, claim, cursor: status.cursor }
    }

    fn wait(&self) -> JoinHandle<()> {
        let store = self.store.clone();
        let name = self.claim.name.clone();
        let cursor = self.cursor.clone();
        tokio::spawn(async move { store.changed(&name, &cursor).await.unwrap() })
    }
}

#[tokio::test]
async fn release_is_sent_only_to_the_next_waiter() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    put_all(&server, &[HOLDER.to_owned()], "").unwrap();
    let waiters = [Waiter::join(&server).await, Waiter::join(&server).await, Waiter::join(&server).await];
    let [first, second, third] = waiters.each_ref().map(Waiter::wait);
    until_watchers(&server, 3).await;
    remove(&server, HOLDER).unwrap();
    soon("the first waiter wakes", first).await.unwrap();
    until_watchers(&server, 2).await;
    assert_eq!(metric(&server, "events_total"), 1);
    assert!(second.now_or_never().is_none() && third.now_or_never().is_none());
}

#[tokio::test]
async fn waiter_follows_the_queue_when_claims_ahead_leave() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    put_all(&server, &[HOLDER.to_owned()], "").unwrap();
    let [first, second, last] =
        [Waiter::join(&server).await, Waiter::join(&server).await, Waiter::join(&server).await];
    // One leaves before the watch opens, and one afterwards.
    end(&second.store, &second.claim).await;
    let wait = last.wait();
    until_watchers(&server, 1).await;
    end(&first.store, &first.claim).await;
    assert!(!wait.is_finished());
    remove(&server, HOLDER).unwrap();
    soon("the last waiter wakes", wait).await.unwrap();
    assert!(matches!(
        last.store.claim(&last.claim, ClaimKind::Ordinary).await.unwrap().state,
        State::Granted(_)
    ));
}
