//! A session moves to a server with a lower `maxSessionTimeout`.
#![cfg_attr(xtask, tier(default))]

use std::net::SocketAddr;
use std::time::Duration;

use leasehold_core::{Claim, ClaimKind, Renewal, State, Store as _};
use leasehold_testbed::faults::proxy::Proxy;
use leasehold_testbed::servers::or_skip;
use leasehold_testbed::servers::zookeeper::{url, url_at};
use leasehold_testbed::wait;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::faults::{claim, end, granted, open, renewed, server_config, soon};

const TTL: Duration = Duration::from_secs(50);
const LIMIT: Duration = Duration::from_secs(30);
/// The position of the timeout in a handshake, after its length, the protocol version and the last zxid.
const TIMEOUT_AT: usize = 16;

/// Starts a relay that makes `server` act as a member whose `maxSessionTimeout` is [`LIMIT`]. If it `cuts_off`, a
/// client gets nothing but the response to its handshake.
async fn with_lower_limit(server: SocketAddr, cuts_off: bool) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let relay = move |mut client: TcpStream| async move {
        let mut server = TcpStream::connect(server).await?;
        let mut head = [0; TIMEOUT_AT];
        client.read_exact(&mut head).await?;
        let millis = client.read_u32().await?.min(LIMIT.as_millis().try_into().unwrap());
        server.write_all(&[&head[..], &millis.to_be_bytes()].concat()).await?;
        if !cuts_off {
            return tokio::io::copy_bidirectional(&mut client, &mut server).await.map(drop);
        }
        let length = u32::from_be_bytes(head[..4].try_into().unwrap());
        tokio::io::copy(&mut (&mut client).take(u64::from(length) - 16), &mut server).await?;
        tokio::io::copy(&mut server, &mut client).await.map(drop)
    };
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(relay(client));
        }
    });
    address
}

#[tokio::test]
async fn lease_never_outlasts_the_negotiated_timeout() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let observer = open(&url(&server));
    for cuts_off in [true, false] {
        let proxy = Proxy::start(server.address(), 1).unwrap();
        let store = open(&url_at(&server, proxy.address()));
        let long = Claim { ttl: TTL, ..claim(&format!("long-{cuts_off}")) };
        let short = Claim { ttl: LIMIT * 3 / 4, ..claim(&format!("short-{cuts_off}")) };
        let long_token = granted(&store, &long).await;
        let short_token = granted(&store, &short).await;
        proxy.redirect_to(with_lower_limit(server.address(), cuts_off).await);

        // A renewal may still have been sent on the old connection.
        let answer = async |claim, token| {
            let renewal = async {
                loop {
                    match renewed(&store, claim, token).await {
                        Ok(renewal) => break renewal,
                        Err(error) => assert!(error.is_retryable(), "{error}"),
                    }
                }
            };
            soon("the renewal has a result", renewal).await
        };
        let is_lost = async || answer(&long, long_token).await == Renewal::Lost;
        wait::until_async("the lease is lost", is_lost).await;
        let holders = observer.inspect(&long.name).await.unwrap().holders;
        assert_eq!(holders.len(), 1, "the holder must be told while it still has the lock");
        if cuts_off {
            continue;
        }

        assert!(matches!(answer(&short, short_token).await, Renewal::Kept { .. }));
        end(&store, &long).await;
        let next = Claim { ttl: TTL, ..claim(long.name.as_str()) };
        let state = store.claim(&next, ClaimKind::Ordinary).await.unwrap().state;
        assert!(matches!(state, State::Granted(grant) if grant.ttl <= LIMIT), "{state:?}");
    }
}
