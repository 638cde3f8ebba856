//! Opens the independent servers of a Redlock quorum from one URL.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::store_support::{Lookup, Patience};
use leasehold_core::{Clock, Result, Scheme, StoreUrl, UrlError};

use super::{LONGEST_TTL, NODE_TIMEOUT};
use crate::config::{DEFAULT_PORT, MAX_TTL, Settings};
use crate::conn::dial::Dialer;
use crate::conn::quorum::Membership;
use crate::store::RedisStore;

const NODE_TIMEOUTS: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_secs(10);
const MIN_TTL: Duration = Duration::from_secs(1);

/// The servers of a `redlock+redis:` URL and their shared settings.
#[derive(Debug)]
pub struct RedisNodes {
    /// One store per host, in URL order. These stores write tombstones for fresh claims and settled releases too.
    pub stores: Vec<RedisStore>,
    /// The request timeout for each node.
    pub node_timeout: Duration,
    /// The maximum TTL that a claim may request. Unless `restart_delay=` is set, a server also grants nothing
    /// for this long after it starts.
    pub longest_ttl: Duration,
    /// The name of the quorum in error messages.
    pub label: String,
}

impl RedisNodes {
    /// Creates a store for each server in the URL. Reads the files that the URL names, but does not connect
    /// until the first request.
    ///
    /// A host that turns out to be an alias of another listed server is rejected on connection.
    ///
    /// # Errors
    ///
    /// Returns an error if the URL is invalid (for example, if it lists a server twice) or a file that it
    /// names cannot be read.
    pub fn open_with(url: &StoreUrl, clock: &Clock, variables: Lookup<'_>) -> Result<Self> {
        // Destructured in full, so that a new URL field causes a compile error here.
        let StoreUrl { scheme, user, password, hosts, path, options } = url;
        let node_scheme = match scheme {
            Scheme::RedlockRedis => Scheme::Redis,
            Scheme::RedlockRediss => Scheme::Rediss,
            _ => {
                let help = "redlock+redis://host1,host2,host3";
                let message = format!("{url} is not the URL of several Redis servers");
                return Err(UrlError::new(message, help).into());
            }
        };
        if options.contains_key("layout") {
            let help = "use redis:, redis+sentinel: or redis+cluster: to share locks with Redisson";
            return Err(UrlError::new("Redlock does not support layout=", help).into());
        }
        if hosts.len() < 3 || hosts.len().is_multiple_of(2) {
            let count = hosts.len();
            let message = if count == 1 { "1 host".to_owned() } else { format!("{count} hosts") };
            let message = format!("invalid quorum of {message}");
            let help = "list an odd number of independent servers, at least three: \
                        four tolerate no more failures than three";
            return Err(UrlError::new(message, help).into());
        }
        url.each_once(DEFAULT_PORT, "host", "list each server once: a duplicate would vote twice")?;
        let help = "10ms to 10s, such as node_timeout=500ms";
        let node_timeout = url.span("node_timeout", NODE_TIMEOUT, NODE_TIMEOUTS, help)?;
        let help = "1s to 24h, such as longest_ttl=10m";
        let longest_ttl = url.span("longest_ttl", LONGEST_TTL, MIN_TTL..=MAX_TTL, help)?;
        let epoch = options.get("epoch").map_or(Ok(0), |text| {
            let help = "write a number that increases whenever the node list changes, such as epoch=2";
            text.parse().map_err(|_| UrlError::new(format!("epoch={text:?} is not a number"), help))
        })?;
        let mut quorum = None;
        // Each node gets only the single-server options. The quorum options are for the caller.
        let mut node_options = options.clone();
        node_options.retain(|option, _| node_scheme.options().contains(&&**option));
        let millis = |span: Duration| format!("{}ms", span.as_millis());
        node_options.insert("timeout".to_owned(), millis(node_timeout));
        node_options.entry("restart_delay".to_owned()).or_insert_with(|| millis(longest_ttl));
        let mut open = |host: &leasehold_core::Endpoint| {
            let user = user.clone();
            let password = password.clone();
            let path = path.clone();
            let hosts = vec![host.clone()];
            let options = node_options.clone();
            let node = StoreUrl { scheme: node_scheme, user, password, hosts, path, options };
            let mut settings = Settings::parse(&node, variables)?;
            settings.meter = Some(Arc::new(Patience::of(url)?));
            let quorum = quorum.get_or_insert_with(|| Membership::new(&url.hosts, &settings.prefix, epoch));
            RedisStore::new(settings, &Dialer::default(), Some(quorum.clone()), clock.clone())
        };
        let stores = hosts.iter().map(&mut open).collect::<Result<Vec<_>>>()?;
        let plain = StoreUrl { user: None, password: None, options: BTreeMap::new(), ..url.clone() };
        Ok(Self { stores, node_timeout, longest_ttl, label: plain.to_string() })
    }

    /// Returns a function that says how much longer a call may take, because a majority of the nodes is slow but responds.
    pub(super) fn extra_time(&self) -> impl Fn() -> Duration + Send + Sync + use<> {
        let stores = self.stores.clone();
        move || {
            let mut times: Vec<_> = stores.iter().map(|store| store.0.router.extra_time()).collect();
            times.sort_unstable();
            times.get(times.len() / 2).copied().unwrap_or_default()
        }
    }
}

#[cfg(test)]
mod tests {
    use leasehold_core::Code;
    use leasehold_core::store_support::PROCESS_VARIABLES;

    use super::*;

    fn parse(text: &str) -> Result<RedisNodes> {
        RedisNodes::open_with(&text.parse().unwrap(), &Clock::system(), PROCESS_VARIABLES)
    }

    #[test]
    fn each_node_gets_the_url_options() {
        let nodes =
            parse("redlock+redis://me:pw@a:1,a:2,b/3?prefix=app:&node_timeout=200ms&longest_ttl=1m").unwrap();
        assert_eq!(
            (nodes.node_timeout, nodes.longest_ttl),
            (Duration::from_millis(200), Duration::from_secs(60))
        );
        assert_eq!(nodes.label, "redlock+redis://a:1,a:2,b/3");
        let labels: Vec<_> = nodes.stores.iter().map(ToString::to_string).collect();
        assert_eq!(labels, ["redis://a:1/3", "redis://a:2/3", "redis://b:6379/3"]);
        for store in &nodes.stores {
            let settings = &store.0.settings;
            assert_eq!((settings.prefix.as_str(), settings.user.as_deref()), ("app:", Some("me")));
            assert_eq!(settings.timeout, nodes.node_timeout);
            assert_eq!(settings.restart_delay, nodes.longest_ttl, "the delay defaults to the longest TTL");
        }
        let durable = parse("redlock+redis://a,b,c?restart_delay=0s").unwrap();
        assert!(durable.stores.iter().all(|store| store.0.settings.restart_delay.is_zero()));
    }

    #[test]
    fn invalid_quorum_urls_have_help() {
        for (bad, says) in [
            ("redlock+redis://a", "invalid quorum of 1 host"),
            ("redlock+redis://a,b", "invalid quorum of 2 hosts"),
            ("redlock+redis://a,b,c,d", "invalid quorum of 4 hosts"),
            ("redlock+redis://a,b,A:6379", "A:6379 appears twice"),
            ("redlock+redis://a,b,c?node_timeout=1m", "node_timeout"),
            ("redlock+redis://a,b,c?longest_ttl=5", "longest_ttl"),
            ("redlock+redis://a,b,c?epoch=new", "epoch"),
            ("redlock+redis://a,b,c?ca=/etc/hosts", "not encrypted"),
            ("redis://a", "several Redis"),
        ] {
            let error = parse(bad).unwrap_err();
            assert_eq!(error.code(), Code::URL, "{bad}");
            assert!(error.to_string().contains(says) && error.help().is_some(), "{bad}: {error}");
        }
        assert!("redlock+redis://a,b,c?timeout=1s".parse::<StoreUrl>().is_err());
    }
}
