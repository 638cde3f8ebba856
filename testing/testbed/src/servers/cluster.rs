//! A real Redis Cluster: masters with their replicas, slots that a test moves step by step, and failovers.

mod migration;

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use leasehold_core::Clock;
pub use migration::Migration;

use super::net::Host;
use super::redis::{Redis, bulk_reply, check_reply, ok, password_of, query};
use super::{Server, StartError, addresses};
use crate::wait;

const SLOTS: usize = 16_384;
/// A manual failover has completed or been aborted after this long.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(6);

/// The configuration of a test cluster.
#[derive(Debug, Clone)]
pub struct ClusterConfig {
    /// How many masters share the slots.
    pub masters: usize,
    /// Replicas per master.
    pub replicas: usize,
    /// The `cluster-node-timeout`: after it a silent node counts as failed, and an isolated one rejects
    /// writes.
    pub node_timeout: Duration,
    /// The configuration of each server.
    pub redis: Redis,
    /// The host of each node. Nodes without an entry run locally.
    pub hosts: Vec<Host>,
}

impl Default for ClusterConfig {
    fn default() -> Self {
        Self {
            masters: 3,
            replicas: 1,
            node_timeout: Duration::from_millis(1500),
            redis: Redis::default(),
            hosts: Vec::new(),
        }
    }
}

/// A running cluster. Masters come first, then the first replica of each, then the second.
///
/// Roles change on failover; use [`master_of`](Self::master_of) to find the current master.
#[derive(Debug)]
pub struct Cluster {
    /// The nodes, which tests may signal or kill directly.
    pub servers: Vec<Server>,
    ids: Vec<String>,
}

/// One line of `CLUSTER NODES`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    id: String,
    flags: Vec<String>,
    /// The ID of its master, if it is a replica.
    master: String,
    epoch: u64,
    slots: Vec<(usize, usize)>,
}

impl Cluster {
    /// Starts a cluster and waits until it is [settled](Self::wait_until_stable).
    ///
    /// # Errors
    ///
    /// Fails if Redis is not installed or the cluster does not form.
    pub fn start(config: &ClusterConfig) -> Result<Self, StartError> {
        let ClusterConfig { masters, replicas, node_timeout, redis, hosts } = config;
        let redis = redis
            .clone()
            .clustered()
            // The default of 15 s would dominate every failover test.
            .line(format!("cluster-node-timeout {}", node_timeout.as_millis()))
            // Keep each replica with its master.
            .line("cluster-allow-replica-migration no")
            // Start the initial sync without waiting for more replicas.
            .line("repl-diskless-sync-delay 0");
        let count = masters * (1 + replicas);
        let place = |node: usize| hosts.get(node).map_or(redis.clone(), |host| redis.clone().on(host));
        let servers = (0..count).map(|node| place(node).start()).collect::<Result<Vec<_>, _>>()?;
        let ids = servers
            .iter()
            .map(|server| bulk_reply(server, &["CLUSTER", "MYID"]))
            .collect::<Result<_, _>>()?;
        let cluster = Self { servers, ids };
        cluster.join(*masters)?;
        Ok(cluster)
    }

    fn join(&self, masters: usize) -> io::Result<()> {
        for (node, server) in self.servers.iter().enumerate() {
            // Distinct epochs avoid the delay of resolving collisions.
            ok(server, &["CLUSTER", "SET-CONFIG-EPOCH", &(node + 1).to_string()])?;
            if node < masters {
                let first = node * SLOTS / masters;
                let end = (node + 1) * SLOTS / masters;
                let first = first.to_string();
                let last = (end - 1).to_string();
                ok(server, &["CLUSTER", "ADDSLOTSRANGE", &first, &last])?;
            }
            let address = self.servers[0].address();
            if node > 0 {
                let ip = address.ip().to_string();
                let port = address.port().to_string();
                ok(server, &["CLUSTER", "MEET", &ip, &port])?;
            }
        }
        for node in masters..self.servers.len() {
            let server = &self.servers[node];
            let master = &self.ids[node % masters];
            // This fails until the replica has learned of its master.
            wait::try_until("each replica knows its master", || {
                Ok(query(server, &["CLUSTER", "REPLICATE", master])?.starts_with("+OK"))
            })?;
        }
        self.wait_until_stable()
    }

    /// Returns the store URL with `more` appended, such as `?min_replicas=1`.
    #[must_use]
    pub fn url(&self, more: &str) -> String {
        format!("redis+cluster://{}{}{more}", self.servers[0].login(), addresses(&self.servers))
    }

    /// Returns the slot of a key.
    ///
    /// # Errors
    ///
    /// Fails if no node responds.
    pub fn slot_of(&self, key: &str) -> io::Result<usize> {
        let mut answers = self.servers.iter().map(|server| query(server, &["CLUSTER", "KEYSLOT", key]));
        let answer = answers.find_map(Result::ok).ok_or_else(|| io::Error::other("no node responds"))?;
        answer.trim_start_matches(':').trim().parse().map_err(|_| io::Error::other(answer))
    }

    /// Returns the index of the slot's master. If several nodes claim the slot, the highest epoch wins.
    ///
    /// # Errors
    ///
    /// Fails if no node claims the slot.
    pub fn master_of(&self, slot: usize) -> io::Result<usize> {
        let has = |entry: &Entry| entry.slots.iter().any(|(first, last)| (*first..=*last).contains(&slot));
        let claims = self.servers.iter().enumerate().filter_map(|(node, server)| {
            let own = view(server).ok()?.into_iter().find(|entry| entry.has("myself"))?;
            (own.has("master") && has(&own)).then_some((own.epoch, node))
        });
        let master = claims.max().map(|(_, node)| node);
        master.ok_or_else(|| io::Error::other(format!("no node reports being the master of slot {slot}")))
    }

    /// Returns the indices of a master's replicas, as seen by the first node that responds.
    ///
    /// # Errors
    ///
    /// Fails if no node responds.
    pub fn replicas_of(&self, master: usize) -> io::Result<Vec<usize>> {
        let entries = self.servers.iter().find_map(|server| view(server).ok());
        let entries = entries.ok_or_else(|| io::Error::other("no node responds"))?;
        let replicas = entries.iter().filter(|entry| entry.master == self.ids[master]);
        Ok(replicas.filter_map(|entry| self.ids.iter().position(|id| *id == entry.id)).collect())
    }

    /// Promotes a replica and waits until it reports being master. Pass `FORCE` or `TAKEOVER` if its master
    /// is down.
    ///
    /// # Errors
    ///
    /// Fails if the replica is not promoted.
    pub fn fail_over(&self, replica: usize, how: Option<&str>) -> io::Result<()> {
        let server = &self.servers[replica];
        let words: Vec<&str> = ["CLUSTER", "FAILOVER"].into_iter().chain(how).collect();
        let clock = Clock::system();
        let mut again = clock.now();
        wait::try_until("the replica is master", || {
            if view(server)?.iter().any(|entry| entry.has("myself") && entry.has("master")) {
                return Ok(true);
            }
            // Redis aborts a failover after five seconds, which a busy machine can exceed.
            if clock.now() >= again {
                ok(server, &words)?;
                again = clock.now().after(FAILOVER_TIMEOUT);
            }
            Ok(false)
        })
    }

    /// Stops replication to a replica, which can still be promoted.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond.
    pub fn pause_replication(&self, replica: usize) -> io::Result<()> {
        let server = &self.servers[replica];
        // Invalid credentials make its reconnects fail.
        ok(server, &["CONFIG", "SET", "masteruser", "nobody", "masterauth", "nothing"])?;
        check_reply(&query(server, &["CLIENT", "KILL", "TYPE", "master"])?)?;
        wait::try_until("the link is down", || {
            Ok(bulk_reply(server, &["INFO", "replication"])?.contains("master_link_status:down"))
        })
    }

    /// Resumes replication.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond.
    pub fn resume_replication(&self, replica: usize) -> io::Result<()> {
        let server = &self.servers[replica];
        ok(server, &["CONFIG", "SET", "masteruser", "", "masterauth", password_of(server).unwrap_or("")])
    }

    /// Waits until all running nodes agree on slot ownership, all slots are served and all replicas are
    /// linked.
    ///
    /// # Errors
    ///
    /// Fails if that takes too long.
    pub fn wait_until_stable(&self) -> io::Result<()> {
        wait::try_until("the cluster is settled", || Ok(self.is_settled().unwrap_or(false)))
    }

    fn is_settled(&self) -> io::Result<bool> {
        let mut views = BTreeSet::new();
        for server in self.servers.iter().filter(|server| server.pid().is_some()) {
            let mut view = view(server)?;
            let fails =
                |entry: &Entry| ["fail", "fail?", "handshake", "noaddr"].iter().any(|flag| entry.has(flag));
            let gone =
                |entry: &Entry| self.index(&entry.id).is_some_and(|node| self.servers[node].pid().is_none());
            if view.len() != self.servers.len() || view.iter().any(|entry| fails(entry) && !gone(entry)) {
                return Ok(false);
            }
            let well = bulk_reply(server, &["CLUSTER", "INFO"])?.contains("cluster_state:ok");
            let replication = bulk_reply(server, &["INFO", "replication"])?;
            if !well || (replication.contains("role:slave") && !replication.contains("master_link_status:up"))
            {
                return Ok(false);
            }
            for entry in &mut view {
                // Compare health and roles, regardless of which node was queried.
                entry.flags.retain(|flag| flag != "myself");
            }
            view.sort();
            views.insert(view);
        }
        Ok(views.len() == 1)
    }

    fn index(&self, id: &str) -> Option<usize> {
        self.ids.iter().position(|one| one == id)
    }
}

impl Entry {
    fn has(&self, flag: &str) -> bool {
        self.flags.iter().any(|one| one == flag)
    }

    /// Parses a line of `CLUSTER NODES`.
    fn read(line: &str) -> Option<Self> {
        let mut words = line.split(' ');
        let mut next = || words.next();
        let id = next()?;
        let _address = next()?;
        let flags = next()?;
        let master = next()?;
        let _ping = next()?;
        let _pong = next()?;
        let epoch = next()?;
        let _link = next()?;
        // Migrating slots follow in brackets.
        let slots = words.filter(|word| !word.starts_with('[')).filter_map(|word| {
            let (first, last) = word.split_once('-').unwrap_or((word, word));
            Some((first.parse().ok()?, last.parse().ok()?))
        });
        Some(Self {
            id: id.to_owned(),
            flags: flags.split(',').map(str::to_owned).collect(),
            master: master.to_owned(),
            epoch: epoch.parse().ok()?,
            slots: slots.collect(),
        })
    }
}

/// Returns all nodes as `server` sees them.
fn view(server: &Server) -> io::Result<Vec<Entry>> {
    let text = bulk_reply(server, &["CLUSTER", "NODES"])?;
    Ok(text.lines().filter_map(Entry::read).collect())
}
