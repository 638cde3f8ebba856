//! One address of the URL, and the channel to it.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use leasehold_core::StoreErrorKind;
use leasehold_core::poison::IgnorePoison as _;
use tonic::transport::{Channel, ClientTlsConfig, Endpoint, Identity};

use super::dial::Dialer;
use crate::config::Settings;
use crate::error::{Failure, Result};

/// The HTTP/2 ping interval while requests are in flight. etcd disconnects clients that ping more often than
/// every 5 s (`--grpc-keepalive-min-time`), so request timeouts usually detect a dead connection first.
const PING_INTERVAL: Duration = Duration::from_secs(6);

pub(super) struct Host {
    pub(super) address: String,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    channel: Option<Channel>,
    /// How many channels have been given up.
    generation: usize,
}

impl Host {
    pub(super) fn new(address: &str, settings: &Settings) -> Result<Self> {
        endpoint(address, None, settings)?;
        Ok(Self { address: address.to_owned(), state: Mutex::default() })
    }

    pub(super) fn generation(&self) -> usize {
        self.state.lock().ignore_poison().generation
    }

    /// Returns the channel, creating it with the current certificates on first use or after a disconnect.
    pub(super) async fn channel(&self, settings: &Settings) -> Result<Channel> {
        let generation = match &*self.state.lock().ignore_poison() {
            State { channel: Some(channel), .. } => return Ok(channel.clone()),
            State { channel: None, generation } => *generation,
        };
        // A name may stand for several members, and a hung one accepts connections too.
        let mut target = None;
        if generation > 0
            && let Ok(addresses) = tokio::net::lookup_host(&self.address).await
        {
            target = in_turn(addresses.collect(), generation);
        }
        let endpoint = endpoint(&self.address, target, settings)?;
        let connect = || endpoint.connect_with_connector_lazy(Dialer::new(settings.patience.longest()));
        Ok(self.state.lock().ignore_poison().channel.get_or_insert_with(connect).clone())
    }

    /// Gives up the channel of `generation`. Returns `false` if another request has done so already: the many requests
    /// that fail on one channel must not each close its successor.
    pub(super) fn disconnect(&self, generation: usize) -> bool {
        let mut state = self.state.lock().ignore_poison();
        let is_current = state.generation == generation;
        if is_current {
            *state = State { channel: None, generation: generation.wrapping_add(1) };
        }
        is_current
    }
}

/// Picks one of a name's addresses of the preferred family, if it has several.
fn in_turn(mut addresses: Vec<SocketAddr>, turn: usize) -> Option<SocketAddr> {
    let is_ipv4 = addresses.first()?.is_ipv4();
    addresses.retain(|address| address.is_ipv4() == is_ipv4);
    addresses.sort_unstable();
    (addresses.len() > 1).then(|| addresses[turn % addresses.len()])
}

/// Returns the endpoint of `address`, which connects to `target` if there is one.
fn endpoint(address: &str, target: Option<SocketAddr>, settings: &Settings) -> Result<Endpoint> {
    let scheme = if settings.tls.is_some() { "https" } else { "http" };
    let invalid = |error: &dyn std::error::Error| {
        let why = error.source().map_or_else(|| error.to_string(), ToString::to_string);
        Failure::new(StoreErrorKind::Denied, format!("cannot connect to {address}: {why}"))
            .help("check hosts and ports, and ca=, cert= and key=")
    };
    let at = |address: &str| {
        Endpoint::from_shared(format!("{scheme}://{address}")).map_err(|error| invalid(&error))
    };
    let endpoint = match target {
        Some(target) => at(&target.to_string())?.origin(at(address)?.uri().clone()),
        None => at(address)?,
    };
    let endpoint =
        endpoint.http2_keep_alive_interval(PING_INTERVAL).keep_alive_timeout(settings.patience.longest());
    let Some(tls) = &settings.tls else { return Ok(endpoint) };
    let loaded = tls.current();
    let mut config = ClientTlsConfig::new();
    if let Some((cert, key)) = &loaded.identity {
        config = config.identity(Identity::from_pem(cert, key));
    }
    let name = tls.server_name(host_of(address)).map_err(|error| invalid(&error))?;
    let config = config.domain_name(name.to_str());
    endpoint.tls_config_with_verifier(config, loaded.verifier.clone()).map_err(|error| invalid(&error))
}

/// Returns the host of `host:port`, without IPv6 brackets.
pub(super) fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_a_name_take_turns() {
        let pick = |all: &[&str], turn| {
            in_turn(all.iter().map(|address| address.parse().unwrap()).collect(), turn).map(|one| one.port())
        };
        let members = ["127.0.0.1:2", "[::1]:3", "127.0.0.1:1"];
        assert_eq!([1, 2, 3].map(|turn| pick(&members, turn)), [Some(2), Some(1), Some(2)]);
        assert_eq!(pick(&["[::1]:1", "127.0.0.1:1"], 1), None);
    }
}
