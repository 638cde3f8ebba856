//! Redis Sentinel support: discovers the master and listens for failovers.

pub(crate) mod survey;

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use leasehold_core::{Backoff, StoreErrorKind, fault};
use redis::aio::MultiplexedConnection;
use redis::{Cmd, Value};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::config::{Place, Sentinels, Tls};
use crate::conn::connector::{Door, Manner, login};
use crate::error::{Fail, Result};
use crate::schema::reply::{Answer, text};

/// The channel on which sentinels announce a new master.
const SWITCHED: &str = "+switch-master";
/// The channel on which the failover leader announces the promotion earlier. The leader publishes
/// `+switch-master` only once all replicas follow the new master, or after `failover-timeout`. That can take
/// minutes, during which the old master may still accept writes.
const PROMOTED: &str = "+promoted-slave";
/// How often a subscribed sentinel is pinged, because a quiet connection may be dead.
const TRY_EVERY: Duration = Duration::from_secs(2);
/// The delays before resubscribing to a sentinel. Jitter keeps clients from all reconnecting at once.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5)).with_jitter(0.5);

/// The master's address according to one sentinel.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Known {
    /// The master's `config-epoch`, or 0 if it is unavailable. When two sentinels disagree, the higher epoch
    /// reflects the later failover.
    epoch: u64,
    host: String,
    port: u16,
}

/// One sentinel's response.
#[derive(Debug)]
enum Said {
    Knows(Known),
    /// The sentinel does not monitor this master. Lists the masters that it does monitor.
    KnowsOnly(Vec<String>),
    Failed(Fail),
}

/// The evidence for a master's address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ground {
    /// The newest response from a majority of sentinels. Every failover needs a majority, so this is
    /// authoritative.
    Majority,
    /// A failover announcement from one sentinel.
    Switch,
    /// A response from fewer than a majority of sentinels.
    Answer,
}

/// The client's current view of the master.
#[derive(Debug, Default)]
struct Belief {
    known: Option<Known>,
    /// How many times the address has changed.
    moves: u64,
}

impl Belief {
    /// Applies a report if its evidence is strong enough. Returns whether the master's address changed.
    fn hears(&mut self, new: Known, ground: Ground) -> bool {
        let Some(old) = &self.known else {
            self.known = Some(new);
            return false;
        };
        let counts = match ground {
            // Accept even a lower epoch, as happens after an administrator sets up the sentinels again.
            Ground::Majority => true,
            Ground::Switch => new.epoch >= old.epoch,
            // A sentinel that was paused during a failover reports a stale address.
            Ground::Answer => new.epoch > old.epoch || fault!("sentinel_believes_the_past"),
        };
        if !counts {
            return false;
        }
        let moved = (&old.host, old.port) != (&new.host, new.port);
        self.moves += u64::from(moved);
        self.known = Some(new);
        moved
    }
}

/// Queries the sentinels and listens for their announcements.
#[derive(Debug)]
pub(crate) struct Lookout {
    /// A connection factory for each sentinel.
    sentinels: Vec<Door>,
    master: String,
    /// The TLS settings for connections to the master.
    tls: Tls,
    manner: Manner,
    belief: watch::Sender<Belief>,
}

/// A discovered server, valid until the next failover.
#[derive(Debug, Clone)]
pub(crate) struct Found {
    pub(crate) door: Arc<Door>,
    /// With Sentinel: the current view of the master, and the failover count when this server was discovered.
    watched: Option<(watch::Receiver<Belief>, u64)>,
}

impl Found {
    /// Wraps a server with a fixed address.
    pub(crate) fn fixed(door: Arc<Door>) -> Self {
        Self { door, watched: None }
    }

    pub(crate) fn moves(&self) -> u64 {
        self.watched.as_ref().map_or(0, |(_, moves)| *moves)
    }

    /// Returns whether no failover has been reported since this server was discovered.
    pub(crate) fn is_current(&self) -> bool {
        self.watched.as_ref().is_none_or(|(belief, moves)| belief.borrow().moves == *moves)
    }

    /// Waits until a sentinel reports a different master.
    pub(crate) async fn outdated(&self) {
        let watched = self.watched.as_ref().filter(|_| !fault!("sentinel_hears_old_master"));
        let Some((belief, moves)) = watched else { return std::future::pending().await };
        let mut belief = belief.clone();
        if belief.wait_for(|belief| belief.moves != *moves).await.is_err() {
            // The `Lookout` has been dropped, so no failover will be reported.
            std::future::pending().await
        }
    }

    /// Adds the server's address to an error. A fixed server needs none, because the store's label identifies
    /// it.
    pub(crate) fn told(&self, fail: Fail) -> Fail {
        if self.watched.is_some() { fail.at(self.door.place()) } else { fail }
    }
}

impl Lookout {
    /// Creates a Sentinel client that connects to the master with the options in `manner`.
    pub(crate) fn new(of: &Sentinels, manner: Manner) -> Result<Self> {
        let Sentinels { places, master, user, password } = of;
        let there = Manner { login: login(user.as_deref(), password.as_ref(), 0), ..manner.clone() };
        let sentinels = places.iter().map(|place| Door::to(place, &there)).collect::<Result<_>>()?;
        let tls = places.iter().find_map(|place| match place {
            Place::Tcp { tls, .. } => tls.clone(),
            Place::Unix(_) => None,
        });
        let (master, belief) = (master.clone(), watch::Sender::default());
        Ok(Self { sentinels, master, tls, manner, belief })
    }

    /// Queries all sentinels and returns the master with the highest epoch among a majority, or among those
    /// that respond in time.
    pub(crate) async fn find(&self) -> Result<Found> {
        let most = self.sentinels.len() / 2 + 1;
        let asked = |door| async move { (door, self.ask(door).await) };
        let mut asking: FuturesUnordered<_> = self.sentinels.iter().map(asked).collect();
        let mut known = Vec::new();
        let mut silent = Vec::new();
        while let Some((door, said)) = asking.next().await {
            match said {
                Said::Knows(of) => known.push(of),
                said => silent.push((door, said)),
            }
            if !known.is_empty() {
                break;
            }
        }
        if known.is_empty() {
            return Err(self.nobody_knows(&silent));
        }
        // The first response may be stale, so wait for a majority, but only briefly, because some sentinels
        // may be down.
        let others = async {
            while known.len() < most {
                match asking.next().await {
                    Some((_, Said::Knows(of))) => known.push(of),
                    Some(_) => {}
                    None => break,
                }
            }
        };
        drop(timeout(self.manner.limit / 8, others).await);
        let ground = if known.len() >= most { Ground::Majority } else { Ground::Answer };
        if let Some(newest) = known.into_iter().max_by_key(|known| known.epoch) {
            self.believe(newest, ground);
        }
        self.found()
    }

    /// Returns the server currently believed to be the master.
    fn found(&self) -> Result<Found> {
        let belief = self.belief.subscribe();
        let (moves, place) = {
            let believed = belief.borrow();
            let known = believed.known.as_ref().ok_or_else(|| Fail::garbled("no master"))?;
            let place = Place::Tcp { host: known.host.clone(), port: known.port, tls: self.tls.clone() };
            (believed.moves, place)
        };
        let door = Arc::new(Door::to(&place, &self.manner)?);
        Ok(Found { door, watched: Some((belief, moves)) })
    }

    /// Returns the error for a connection timeout, with the master's address if it is known.
    pub(crate) fn silent(&self) -> Fail {
        let silent = self.sentinels.first().map_or_else(|| Fail::garbled("no sentinel"), Door::silent);
        match &self.belief.borrow().known {
            Some(Known { host, port, .. }) => silent.at(&format!("{host}:{port}")),
            None => silent,
        }
    }

    fn believe(&self, known: Known, ground: Ground) {
        self.belief.send_if_modified(|belief| belief.hears(known, ground));
    }

    /// Returns a receiver for future changes of the master's address.
    pub(crate) fn moves(&self) -> Moves {
        let belief = self.belief.subscribe();
        let moves = belief.borrow().moves;
        Moves { belief, moves }
    }

    fn nobody_knows(&self, said: &[(&Door, Said)]) -> Fail {
        let each = said.iter().map(|(door, said)| match said {
            Said::Knows(_) => format!("{} knows it", door.place()),
            Said::KnowsOnly(names) if names.is_empty() => format!("{} monitors no master", door.place()),
            Said::KnowsOnly(names) => format!("{} monitors only {}", door.place(), names.join(", ")),
            Said::Failed(fail) => format!("{}: {}", door.place(), fail.message()),
        });
        let each = each.collect::<Vec<_>>().join("; ");
        let fails = said.iter().filter_map(|(_, said)| match said {
            Said::Failed(fail) => Some(fail),
            _ => None,
        });
        if fails.clone().count() < said.len() {
            let message = format!("no sentinel knows a master {:?}: {each}", self.master);
            let help = "use the master name from `sentinel monitor`: redis+sentinel://host1,host2,host3/name";
            return Fail::new(StoreErrorKind::Protocol, message).help(help);
        }
        // An outage takes precedence over most other errors, because a sentinel that is down may soon be
        // back.
        let up = |fail: &&Fail| fail.kind() == StoreErrorKind::Unavailable;
        // A rejected login ranks highest. Otherwise one sentinel that is down would let a fail-open policy
        // cover it.
        let denied = fails.clone().find(|fail| fail.kind() == StoreErrorKind::Denied);
        let worst = denied.or_else(|| fails.clone().find(up)).or_else(|| fails.clone().next());
        let kind = worst.map_or(StoreErrorKind::Unavailable, Fail::kind);
        let help = match kind {
            StoreErrorKind::Denied => {
                "check sentinel_user= and sentinel_password_file=, which apply only to the sentinels"
            }
            _ => "check the sentinels' hosts and ports (usually 26379), and that they are up",
        };
        Fail::new(kind, format!("no sentinel responds: {each}")).help(help)
    }

    async fn ask(&self, door: &Door) -> Said {
        let asked = async {
            let (connection, _) = door.open(|| ()).await?;
            self.ask_on(connection).await
        };
        let said = timeout(self.manner.limit, asked).await.unwrap_or_else(|_| Err(door.silent()));
        door.diagnose(said).await.unwrap_or_else(Said::Failed)
    }

    async fn ask_on(&self, mut connection: MultiplexedConnection) -> Result<Said> {
        // Read the epoch first. If a failover happens in between, the old address must not be paired with the
        // new epoch.
        let mut say = async |what: &str, name: Option<&str>| {
            let mut command = redis::cmd("SENTINEL");
            command.arg(what).arg(name);
            answer(&mut connection, &command).await
        };
        let epoch = match say("MASTER", Some(&self.master)).await {
            Ok(value) => pairs(value)?.find(|(key, _)| key == "config-epoch").map(|(_, value)| value),
            Err(fail) if fail.is("NOPERM") => None,
            // The master is unknown. The next query detects that too and gives a better error.
            Err(fail) if fail.is("ERR") && !fail.message().contains("unknown command") => None,
            Err(fail) if fail.is("ERR") => {
                let message = "this server is not a sentinel";
                return Err(Fail::new(StoreErrorKind::Protocol, message));
            }
            Err(fail) => return Err(fail),
        };
        let address = say("GET-MASTER-ADDR-BY-NAME", Some(&self.master)).await?;
        if address == Value::Nil {
            let all = say("MASTERS", None).await.unwrap_or(Value::Array(Vec::new()));
            let name = |of| pairs(of).ok()?.find(|(key, _)| key == "name").map(|(_, name)| name);
            return Ok(Said::KnowsOnly(Answer::new(all)?.rest().filter_map(name).collect()));
        }
        let mut address = Answer::new(address)?;
        let (host, port) = (address.text()?, address.text()?);
        let port = port.parse().map_err(|_| Fail::garbled("invalid port"))?;
        let epoch = epoch.and_then(|epoch| epoch.parse().ok()).unwrap_or(0);
        Ok(Said::Knows(Known { epoch, host, port }))
    }

    /// Spawns a listener for each sentinel. The listeners run until `tasks` is dropped.
    pub(crate) fn watch(self: &Arc<Self>, tasks: &mut JoinSet<()>) {
        for sentinel in 0..self.sentinels.len() {
            tasks.spawn(self.clone().watch_one(sentinel));
        }
    }

    async fn watch_one(self: Arc<Self>, sentinel: usize) {
        let Some(door) = self.sentinels.get(sentinel) else { return };
        let mut backoff = BACKOFF;
        loop {
            if self.listen(door).await {
                backoff.reset();
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    /// Listens to one sentinel until the connection fails. Returns whether the subscription was established.
    async fn listen(&self, door: &Door) -> bool {
        let Ok((mut sink, mut stream)) = door.subscribe(SWITCHED).await else { return false };
        if !fault!("sentinel_waits_for_all") {
            // Ignore failure, because the user may only have permission for the other channel.
            drop(timeout(self.manner.limit, sink.subscribe(PROMOTED)).await);
        }
        // Announcements are not replayed, so ask for the current master.
        if let Said::Knows(known) = self.ask(door).await {
            self.hear(known, Ground::Answer);
        }
        let mut tries = tokio::time::interval(TRY_EVERY);
        tries.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                message = stream.next() => {
                    let Some(message) = message else { return true };
                    let told = message.get_payload::<String>().unwrap_or_default();
                    let new = switched(message.get_channel_name(), &told, &self.master);
                    let Some(mut new) = new else { continue };
                    match self.ask(door).await {
                        Said::Knows(known) => new = known,
                        _ => new.epoch = self.belief.borrow().known.as_ref().map_or(0, |known| known.epoch),
                    }
                    self.hear(new, Ground::Switch);
                }
                _ = tries.tick() => {
                    let answer = timeout(self.manner.limit, sink.ping::<Value>()).await;
                    if !matches!(answer, Ok(Ok(_))) {
                        return true;
                    }
                }
            }
        }
    }

    fn hear(&self, known: Known, ground: Ground) {
        if !fault!("sentinel_keeps_old_master") {
            self.believe(known, ground);
        }
    }
}

/// A receiver for changes of the master's address.
#[derive(Debug)]
pub(crate) struct Moves {
    belief: watch::Receiver<Belief>,
    moves: u64,
}

impl Moves {
    /// Waits for the next change. Returns `None` once the `Lookout` has been dropped.
    pub(crate) async fn next(&mut self) -> Option<()> {
        let before = self.moves;
        let belief = self.belief.wait_for(|belief| belief.moves != before).await.ok()?;
        self.moves = belief.moves;
        Some(())
    }
}

/// Parses a failover announcement. Returns the new address if the announcement concerns `master`.
fn switched(channel: &str, told: &str, master: &str) -> Option<Known> {
    let words: Vec<&str> = told.split(' ').collect();
    let (name, host, port) = match (channel, &*words) {
        (SWITCHED, [name, _old_host, _old_port, host, port]) => (name, host, port),
        (PROMOTED, [_slave, _itself, host, port, "@", name, ..]) => (name, host, port),
        _ => return None,
    };
    let known = Known { epoch: 0, host: (*host).to_owned(), port: port.parse().ok()? };
    (*name == master).then_some(known)
}

async fn answer(connection: &mut MultiplexedConnection, command: &Cmd) -> Result<Value> {
    Ok(connection.send_packed_command(command).await.and_then(Value::extract_error)?)
}

/// Parses an array of alternating names and values.
fn pairs(value: Value) -> Result<impl Iterator<Item = (String, String)>> {
    let mut parts = Answer::new(value)?.rest();
    let pair = move || Some((text(parts.next()?).ok()?, text(parts.next()?).ok()?));
    Ok(std::iter::from_fn(pair))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn known(epoch: u64, port: u16) -> Known {
        Known { epoch, host: "h".to_owned(), port }
    }

    /// Applies a report to a view in which the master is on port 1 with epoch 5.
    fn hears(new: Known, ground: Ground) -> (bool, Option<u16>) {
        let mut belief = Belief::default();
        assert!(!belief.hears(known(5, 1), Ground::Answer), "the first is no move");
        let moved = belief.hears(new, ground);
        assert_eq!(belief.moves, u64::from(moved));
        (moved, belief.known.map(|known| known.port))
    }

    #[test]
    fn one_who_knows_less_than_we_do_is_not_believed() {
        for ground in [Ground::Answer, Ground::Switch] {
            assert_eq!(
                hears(known(4, 2), ground),
                (false, Some(1)),
                "{ground:?}: an old epoch must be ignored"
            );
            assert_eq!(hears(known(6, 2), ground), (true, Some(2)), "{ground:?}");
            assert_eq!(hears(known(6, 1), ground), (false, Some(1)), "{ground:?}: the same server");
        }
    }

    #[test]
    fn what_they_say_of_a_failover_names_the_new_master_and_of_others_nothing() {
        let new = Some(known(0, 7));
        assert_eq!(switched(SWITCHED, "m old 6 h 7", "m"), new);
        assert_eq!(switched(PROMOTED, "slave h:7 h 7 @ m old 6", "m"), new);
        for (channel, told) in
            [(SWITCHED, "n old 6 h 7"), (PROMOTED, "slave h:7 h 7 @ n old 6"), (PROMOTED, "")]
        {
            assert_eq!(switched(channel, told, "m"), None, "{told}");
        }
    }

    #[test]
    fn what_most_say_counts_even_if_they_were_set_up_anew() {
        assert_eq!(hears(known(0, 2), Ground::Majority), (true, Some(2)));
    }

    #[test]
    fn where_failovers_have_no_numbers_only_news_and_a_majority_count() {
        assert_eq!(hears(known(5, 2), Ground::Answer), (false, Some(1)));
        assert_eq!(hears(known(5, 2), Ground::Switch), (true, Some(2)));
    }
}
