//! Takeovers, renewals and releases whose outcome the client does not learn.
//!
//! The client's clock is frozen, so that only the test makes its leases expire.

use std::time::Duration;

use futures_util::FutureExt as _;
use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{Claim, Clock, Note, Release, ReleaseMode, Renew, Renewal, Store, Token};
use leasehold_testbed::faults::proxy::{Fault, Mode, Proxy};
use leasehold_testbed::servers::Server;
use leasehold_testbed::servers::zookeeper::{self, url};
use leasehold_testbed::wait;
use leasehold_zookeeper::ZooKeeperStore;
use zookeeper_client::Client;

use crate::faults::short_grant::answered;
use crate::faults::{claim, end, granted, nodes, or_skip, renewed, server_config, soon};
use crate::support::open;

/// Two processes and a lease that they share.
struct Setup {
    /// It connects through `proxy`.
    store: ZooKeeperStore,
    clock: Clock,
    proxy: Proxy,
    other: ZooKeeperStore,
    client: Client,
    held: Claim,
    token: Token,
}

/// The process that acquires the lease.
#[derive(Debug, Clone, Copy)]
enum Acquirer {
    Store,
    Other,
}

impl Setup {
    async fn start(server: &Server, acquirer: Acquirer) -> Self {
        let proxy = Proxy::start(server.address(), 1).unwrap();
        let clock = Clock::frozen();
        let proxied = format!("{}?timeout=30s", zookeeper::url_at(server, proxy.address())).parse().unwrap();
        let store = ZooKeeperStore::open_with(&proxied, clock.clone(), PROCESS_VARIABLES).unwrap();
        let other = open(&url(server), "");
        let client = zookeeper::client(server).await.unwrap();
        // Open the session now, so that no fault hits its handshake.
        store.inspect(&claim("job").name).await.unwrap();
        let held = claim("job");
        let token = match acquirer {
            Acquirer::Store => granted(&store, &held).await,
            Acquirer::Other => granted(&other, &held).await,
        };
        Self { store, clock, proxy, other, client, held, token }
    }

    async fn nodes(&self) -> Vec<String> {
        nodes(&self.client, "job").await
    }

    async fn assert_renews(&self, store: &ZooKeeperStore) {
        let renewal = answered(async || renewed(store, &self.held, self.token).await).await;
        assert!(matches!(renewal, Renewal::Kept { .. }), "{renewal:?}");
        assert_eq!(self.nodes().await.len(), 1);
    }

    /// Waits until the store has its connection back, and its earlier requests have been executed.
    async fn reconnect(&self) {
        answered(async || self.store.inspect(&self.held.name).await).await;
    }

    /// Loses the response to each request of a takeover in turn, until the node has moved without a response.
    async fn lose_response_to_move(&self) {
        soon("the response to the move is lost", async {
            loop {
                self.assert_renews(&self.other).await;
                let before = self.nodes().await;
                for index in 0.. {
                    self.proxy.fail_at_request(index, Fault::LostReply);
                    let renewal = renewed(&self.store, &self.held, self.token).await;
                    self.proxy.fail_at_request(u64::MAX, Fault::LostReply);
                    self.reconnect().await;
                    if let Ok(renewal) = renewal {
                        // A ping has shifted the count past the move.
                        assert!(matches!(renewal, Renewal::Kept { .. }), "{renewal:?}");
                        break;
                    }
                    if self.nodes().await != before {
                        return;
                    }
                }
            }
        })
        .await;
    }

    /// Asserts that the node stays for half of the lease's TTL, and is deleted after all of it.
    async fn assert_expires(&self) {
        self.clock.advance(self.held.ttl / 2);
        // The client looks for expired nodes four times a second.
        tokio::time::sleep(Duration::from_millis(400)).await;
        assert_eq!(self.nodes().await.len(), 1, "a holder may still rely on the node");
        self.clock.advance(self.held.ttl * 3 / 4);
        wait::until_async("the node is deleted although its session is alive", async || {
            self.nodes().await.is_empty()
        })
        .await;
    }
}

#[tokio::test]
async fn takeover_without_a_response_can_be_retried_released_or_abandoned() {
    let Some(server) = or_skip(server_config().start()) else { return };
    for acquirer in [Acquirer::Store, Acquirer::Other] {
        let setup = Setup::start(&server, acquirer).await;
        setup.lose_response_to_move().await;
        setup.assert_renews(&setup.store).await;
        let holders = setup.other.inspect(&setup.held.name).await.unwrap().holders;
        assert_eq!(holders[0].token, Some(setup.token), "{acquirer:?}");

        setup.lose_response_to_move().await;
        assert_eq!(end(&setup.store, &setup.held).await, Release::Released, "{acquirer:?}");
        assert!(setup.nodes().await.is_empty(), "{acquirer:?}");

        let setup = Setup::start(&server, acquirer).await;
        setup.lose_response_to_move().await;
        setup.assert_expires().await;
    }
}

#[tokio::test]
async fn renewal_or_release_that_is_given_up_leaves_nothing_behind() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let setup = Setup::start(&server, Acquirer::Store).await;
    let Setup { store, proxy, other, held, token, .. } = &setup;
    let stored = async || other.inspect(&held.name).await.unwrap().holders.remove(0).note;
    let note = Note::parse("busy").unwrap();
    let mut with_note = Renew::first(held, *token);
    with_note.tenure.note = note.clone();
    assert!(store.renew(&[with_note]).now_or_never().is_none());
    wait::until_async("the dropped renewal is executed", async || stored().await == note).await;
    setup.assert_renews(store).await;
    assert_eq!(stored().await, held.note, "the next renewal must replace what the dropped one wrote");

    proxy.set(Mode::DropRequests);
    assert!(store.release(&held.name, held.id, ReleaseMode::Open).await.unwrap_err().outcome_unknown());
    proxy.set(Mode::Pass);
    setup.reconnect().await;
    setup.assert_expires().await;
}
