//! Claims without a tombstone: lost replies, late requests and replayed requests.

use std::io;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use leasehold_core::{ClaimKind, Clock, State, Store};
use leasehold_redis::{Dial, Transport};
use leasehold_testbed::faults::proxy::{Fault, Proxy};
use leasehold_testbed::servers::redis::LOGIN;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

use crate::faults::*;

/// Connects to a server, and can keep back a request for the test to deliver later.
struct Interceptor {
    socket: std::path::PathBuf,
    /// While this is `Some`, requests go here instead of to the server.
    kept: Arc<Mutex<Option<Vec<u8>>>>,
}

#[async_trait]
impl Dial for Interceptor {
    async fn dial(&self, _: &str, _: u16) -> io::Result<Box<dyn Transport>> {
        let (mut from_server, mut to_server) = UnixStream::connect(&self.socket).await?.into_split();
        let (wire, ours) = UnixStream::pair()?;
        let (mut from_client, mut to_client) = ours.into_split();
        let kept = self.kept.clone();
        tokio::spawn(async move {
            let requests = async {
                let mut buffer = vec![0; 1 << 16];
                while let Ok(count @ 1..) = from_client.read(&mut buffer).await {
                    if kept.lock().unwrap().as_mut().map(|kept| kept.extend(&buffer[..count])).is_some() {
                        break;
                    }
                    to_server.write_all(&buffer[..count]).await.unwrap();
                }
            };
            tokio::select! {
                () = requests => {}
                _ = tokio::io::copy(&mut from_server, &mut to_client) => {}
            }
        });
        Ok(Box::new(wire))
    }
}

/// Returns a store whose connection broke while it sent `claims`, and the request, which the server has not seen.
async fn undelivered(server: &Server, options: &str, claims: &[Claim]) -> (RedisStore, Vec<u8>) {
    let kept = Arc::new(Mutex::new(None));
    let dial = Arc::new(Interceptor { socket: server.socket(), kept: Arc::clone(&kept) });
    let url = format!("redis://{LOGIN}localhost?timeout=30s{options}").parse().unwrap();
    let store = RedisStore::open_through(&url, Clock::system(), dial).unwrap();
    load_scripts(&store).await;
    *kept.lock().unwrap() = Some(Vec::new());
    assert!(fresh(&store, claims).await.into_iter().all(|result| result.unwrap_err().outcome_unknown()));
    let request = kept.lock().unwrap().take().unwrap();
    (store, request)
}

async fn load_scripts(store: &RedisStore) {
    for claims in ["warm:1", "warm:2", "warm:3"].map(claim).chunks(2) {
        fresh_grants(store, claims).await;
        settle(store, claims).await;
    }
}

fn deliver(server: &Server, request: &[u8]) {
    let mut connection = server.connect();
    connection.send_packed_command(request).unwrap();
    connection.recv_response().unwrap().extract_error().unwrap();
}

fn is_held(server: &Server, claim: &Claim) -> bool {
    command(server, &["EXISTS", &format!("lock:{}", claim.name)])
}

fn claims(count: usize) -> Vec<Claim> {
    (0..count).map(|at| claim(&format!("job:{count}:{at}"))).collect()
}

fn layouts_and_sizes() -> impl Iterator<Item = (&'static str, Vec<Claim>)> {
    let layouts = ["", "&layout=redisson&prefix=lock:"];
    layouts.into_iter().flat_map(|options| [1, 3].map(|count| (options, claims(count))))
}

#[tokio::test]
async fn late_request_is_refused_after_a_release() {
    let server = server!();
    for (options, claims) in layouts_and_sizes() {
        let (store, request) = undelivered(&server, options, &claims).await;
        let last = claims.last().unwrap();
        assert_eq!(end(&store, last).await, Release::NotHeld);
        deliver(&server, &request);
        assert!(!is_held(&server, last), "a claim must not be granted after its release");
    }
}

#[tokio::test]
async fn late_request_is_refused_after_persisting() {
    let server = server!();
    for (options, claims) in layouts_and_sizes() {
        let (store, request) = undelivered(&server, options, &claims).await;
        let last = claims.last().unwrap();
        store.persist(last).await.unwrap();
        assert_eq!(store.claim(last, ClaimKind::Ordinary).await.unwrap().state, State::Spent);
        deliver(&server, &request);
        assert!(!is_held(&server, last), "a spent claim must not be granted");
    }
}

#[tokio::test]
async fn grant_with_a_lost_reply_is_found_or_released() {
    let server = server!();
    let proxy = Proxy::start(server.running().address(), 1).unwrap();
    for (options, claims) in layouts_and_sizes() {
        let url = format!("redis://{LOGIN}{}?timeout=30s{options}", proxy.address());
        let store = RedisStore::open(&url.parse().unwrap()).unwrap();
        load_scripts(&store).await;
        proxy.fail_at_request(0, Fault::LostReply);
        assert!(fresh(&store, &claims).await.into_iter().all(|result| result.unwrap_err().outcome_unknown()));
        let (found, cancelled) = claims.split_first().unwrap();
        store.persist(found).await.unwrap();
        let token = granted(&store, found).await;
        assert_renewed(&store, found, token).await;
        for claim in cancelled.iter().chain([found]) {
            assert_eq!(end(&store, claim).await, Release::Released);
            assert_eq!(store.claim(claim, ClaimKind::Ordinary).await.unwrap().state, State::Spent);
        }
    }
}

#[tokio::test]
async fn replayed_request_is_refused_only_with_the_option() {
    for (options, is_granted_again) in [("", true), ("&tombstones=always", false)] {
        let server = server!();
        let claims = claims(1);
        let (store, request) = undelivered(&server, options, &claims).await;
        deliver(&server, &request);
        assert_eq!(settle(&store, &claims).await.remove(0).unwrap(), Release::Released);
        deliver(&server, &request);
        assert_eq!(is_held(&server, &claims[0]), is_granted_again, "{options}");
    }
}

#[tokio::test]
async fn persisting_keeps_an_existing_tombstone() {
    let server = server!();
    let store = store(&server, "");
    let reader = shared("read");
    let plain = claim("plain");
    fresh_grants(&store, &[reader.clone(), plain.clone()]).await;
    let tombstone_ttl = |name: &str| {
        let keys: Vec<String> = command(&server, &["KEYS", &format!("lh:{{lock:{name}}}:x:*")]);
        keys.first().map(|key| Duration::from_millis(command(&server, &["PTTL", key])))
    };
    let before = tombstone_ttl("read");
    assert_eq!(tombstone_ttl("plain"), None);
    store.persist(&reader).await.unwrap();
    store.persist(&plain).await.unwrap();
    assert!(tombstone_ttl("read") <= before, "a longer TTL would count as a renewal");
    assert!(tombstone_ttl("plain") > Some(3 * LONG_TTL), "it must last until a renewal extends it");
}
