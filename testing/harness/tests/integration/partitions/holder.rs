//! A library client on a test host that holds a lock and records its lease events.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use leasehold::{BootTime, Clock, Code, Event, Leasehold, Observer, Token};
use leasehold_harness::servers::net::Host;

use super::WAIT_TIMEOUT;

pub(crate) const TTL: Duration = Duration::from_secs(2);
/// The request timeout.
const TIMEOUT: Duration = Duration::from_millis(500);

/// The times of a lease's events.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LeaseTimes {
    /// The latest validity deadline.
    pub(crate) valid_until: Option<BootTime>,
    pub(crate) endangered: Option<BootTime>,
    pub(crate) lost: Option<BootTime>,
}

/// A program that takes a lock and keeps it until it is lost.
pub(crate) struct Holder {
    granted: Receiver<(BootTime, Token)>,
    times: JoinHandle<LeaseTimes>,
}

#[derive(Debug)]
struct Recorder(Clock, Mutex<LeaseTimes>);

impl Observer for Recorder {
    fn on(&self, event: &Event) {
        let now = self.0.now();
        let mut times = self.1.lock().unwrap();
        match event {
            Event::Acquired { remaining, .. } | Event::Renewed { remaining, .. } => {
                times.valid_until = Some(now.after(*remaining));
            }
            Event::Endangered { .. } => times.endangered = Some(now),
            _ => {}
        }
    }
}

impl Holder {
    /// Starts the client, which waits for the lock.
    pub(crate) fn start(host: &Host, store: &str, name: &'static str) -> Self {
        let (send, granted) = channel();
        let host = host.clone();
        let store = store.to_owned();
        Self { granted, times: std::thread::spawn(move || hold(&host, &store, name, &send)) }
    }

    /// Waits until it holds the lock.
    pub(crate) fn wait_granted(&self) -> (BootTime, Token) {
        self.granted.recv_timeout(WAIT_TIMEOUT).unwrap()
    }

    /// Waits until it has lost the lock.
    pub(crate) fn wait_lost(self) -> LeaseTimes {
        self.times.join().unwrap()
    }
}

fn on<T>(host: &Host, what: impl AsyncFnOnce() -> T) -> T {
    host.enter().unwrap();
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(what())
}

fn hold(host: &Host, store: &str, name: &str, granted: &Sender<(BootTime, Token)>) -> LeaseTimes {
    on(host, async || {
        let clock = Clock::system();
        let recorder = Arc::new(Recorder(clock.clone(), Mutex::default()));
        let client = Leasehold::builder().timeout(TIMEOUT).observer(recorder.clone());
        let client = client.connect(store).await.unwrap();
        let lease = client.lock(name).ttl(TTL).acquire_within(WAIT_TIMEOUT).await.unwrap();
        granted.send((clock.now(), lease.token())).unwrap();
        lease.lost().await;
        LeaseTimes { lost: Some(clock.now()), ..*recorder.1.lock().unwrap() }
    })
}

/// Acquires and releases a lock from `host`, waiting at most one TTL. Returns the token or the error.
pub(crate) fn acquire_once(
    host: &Host,
    store: &str,
    name: &'static str,
) -> Result<Token, (Option<Code>, String)> {
    let host = host.clone();
    let store = store.to_owned();
    let request = std::thread::spawn(move || {
        on(&host, async || {
            let client = Leasehold::builder().timeout(TIMEOUT).connect(&store).await?;
            let lease = client.lock(name).ttl(TTL).acquire_within(TTL).await?;
            let token = lease.token();
            lease.release().await?;
            Ok(token)
        })
    });
    request.join().unwrap().map_err(|error: leasehold::Error| (Some(error.code()), error.to_string()))
}
