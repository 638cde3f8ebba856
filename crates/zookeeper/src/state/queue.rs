//! Reads a lock's queue and its cooldowns.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use futures_util::future::join3;
use leasehold_core::{ClaimId, Cooldown, LockMode, LockName, Note, Owner, Rejection, Token, fault, words};
use zookeeper_client::{Error, Stat};

use crate::after::latest_end;
use crate::fail::{Fail, Result};
use crate::node::Member;
use crate::session::Session;
use crate::store::ZooKeeperStore;
use crate::value::Value;

/// The number of fields in a cooldown node. A deferred cooldown has two more.
const CLOSURE: usize = 7;

/// The state of a lock, as read from one server.
#[derive(Debug, Clone)]
pub(crate) struct View {
    /// The queue entries, ordered by sequence number.
    pub(crate) members: Vec<Member>,
    /// The cooldown that a release started.
    pub(crate) shut: Option<Shut>,
    /// The deferred cooldowns of leases that ended without a release.
    pub(crate) left: Vec<Shut>,
}

/// A cooldown node, which may have expired.
#[derive(Debug, Clone)]
pub(crate) struct Shut {
    /// The node's path.
    path: String,
    /// The start of the cooldown, in server milliseconds. `lasting` counts from here.
    since: i64,
    lasting: Duration,
    /// When the node was last written. `delay` is the lock delay after the lease ends, and `life` is the
    /// timeout of the lease's session. A `life` of zero means that the lease is known to have ended at
    /// `written`.
    written: i64,
    delay: Duration,
    life: Duration,
    by: Owner,
    note: Note,
    pub(crate) version: i32,
    pub(crate) changed: i64,
}

impl View {
    /// Builds a view from the results of [`list_children`](zookeeper_client::Client::list_children) and of
    /// reading the cooldown node.
    pub(crate) fn parse(
        line: &str,
        children: Result<Vec<String>, Error>,
        shut: Result<(Vec<u8>, Stat), Error>,
    ) -> Result<Self> {
        let children = match children {
            Ok(children) => children,
            // The server removes empty container nodes.
            Err(Error::NoNode) => Vec::new(),
            Err(error) => return Err(error.into()),
        };
        let parsed = children.iter().map(|node| Member::parse(node)).collect::<Result<Vec<_>, _>>();
        let parsed = parsed.map_err(|_| Fail::used_up(line))?;
        let mut members: Vec<Member> = parsed.into_iter().flatten().collect();
        if fault!("zookeeper_passes_strangers") {
            members.retain(|member| member.node.starts_with("_c_"));
        }
        members.sort_by(|one, other| (one.number, &one.node).cmp(&(other.number, &other.node)));
        let shut = match shut {
            Ok((data, stat)) => Some(Shut::of(String::new(), &data, &stat)?),
            Err(Error::NoNode) => None,
            Err(error) => return Err(error.into()),
        };
        Ok(Self { members, shut, left: Vec::new() })
    }

    /// Returns whether any cooldown node exists, even an expired one.
    pub(crate) fn is_shut(&self) -> bool {
        self.shut.is_some() || !self.left.is_empty()
    }

    /// Returns the longest cooldown that is active at server time `now`.
    pub(crate) fn closure(&self, now: i64) -> Option<Cooldown> {
        let all = self.shut.iter().chain(&self.left);
        all.filter_map(|shut| shut.closure(now)).max_by_key(|closure| closure.left)
    }

    pub(crate) fn place_of(&self, id: ClaimId) -> Option<usize> {
        self.members.iter().position(|member| member.is(id))
    }

    /// Returns the lock modes of the first `ahead` entries.
    pub(crate) fn shares(&self, ahead: usize) -> Vec<LockMode> {
        self.members.iter().take(ahead).map(|member| member.share).collect()
    }

    pub(crate) fn disagrees(&self, ahead: usize, mine: LockMode) -> Option<Rejection> {
        let mut shares = self.members.iter().take(ahead).map(|member| member.share);
        shares.find(|share| mine.disagrees(*share)).map(|theirs| Rejection::Disagrees { theirs })
    }

    /// Returns a hash of the state that observers wait on.
    pub(crate) fn version(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for member in &self.members {
            member.node.hash(&mut hasher);
        }
        self.shut.as_ref().map(|shut| shut.changed).hash(&mut hasher);
        // Deferred cooldowns are unordered, so hash only their number.
        self.left.len().hash(&mut hasher);
        hasher.finish()
    }
}

impl Shut {
    /// Parses the cooldown node at `path`.
    pub(crate) fn of(path: String, data: &[u8], stat: &Stat) -> Result<Self> {
        let garbled = || Fail::garbled("invalid cooldown node");
        let told = words::read(data).ok_or_else(garbled)?;
        let (closure, more) = told.split_at_checked(CLOSURE).ok_or_else(garbled)?;
        let Cooldown { left: lasting, by, note } = Cooldown::of_words(closure).ok_or_else(garbled)?;
        let millis = |at: usize| more.get(at).and_then(|word| word.parse().ok()).map(Duration::from_millis);
        let (delay, life) = (millis(0).unwrap_or_default(), millis(1).unwrap_or_default());
        let Stat { ctime, mtime: written, mzxid: changed, version, .. } = *stat;
        // A deferred cooldown is rewritten on renewal, but `at_least` counts from the grant.
        let since = if more.is_empty() { written } else { ctime };
        Ok(Self { path, since, lasting, written, delay, life, by, note, version, changed })
    }

    pub(crate) fn data(lasting: Duration, by: &Owner, note: &Note) -> Vec<u8> {
        Cooldown { left: lasting, by: by.clone(), note: note.clone() }.to_words()
    }

    /// Encodes the deferred cooldown of a lease whose session timeout is `life`.
    pub(crate) fn left(
        at_least: Duration,
        delay: Duration,
        life: Duration,
        by: &Owner,
        note: &Note,
    ) -> Vec<u8> {
        let more = format!(" {} {}", delay.as_millis(), life.as_millis());
        [Self::data(at_least, by, note), more.into_bytes()].concat()
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    /// Returns the data that records `now` as the end of the lease. `None` if an end is recorded already, or if the lease
    /// must have ended earlier: recording `now` would then restart the delay.
    pub(crate) fn ended(&self, now: i64) -> Option<Vec<u8>> {
        let Self { lasting, delay, life, by, note, .. } = self;
        let passed = Duration::from_millis(u64::try_from(now.saturating_sub(self.written)).unwrap_or(0));
        (!life.is_zero() && !delay.is_zero() && passed < latest_end(*life))
            .then(|| Self::left(*lasting, *delay, Duration::ZERO, by, note))
    }

    /// Returns the remaining cooldown at server time `now`, or `None` if it has expired.
    pub(crate) fn closure(&self, now: i64) -> Option<Cooldown> {
        let passed =
            |since: i64| Duration::from_millis(u64::try_from(now.saturating_sub(since)).unwrap_or(0));
        let delayed = if self.delay.is_zero() { Duration::ZERO } else { latest_end(self.life) + self.delay };
        let left = self.lasting.saturating_sub(passed(self.since));
        let left = left.max(delayed.saturating_sub(passed(self.written)));
        (!left.is_zero()).then(|| Cooldown { left, by: self.by.clone(), note: self.note.clone() })
    }
}

impl ZooKeeperStore {
    /// Reads a lock's state from the session's server. The result may lag behind the leader, but never behind
    /// earlier responses on this session.
    pub(crate) async fn look(&self, session: &Session, name: &LockName) -> Result<View> {
        let (line, shut) = (self.0.paths.line(name), self.0.paths.shut(name));
        // Send in this order, so that a lock released into a cooldown is never seen as free.
        let left = self.0.paths.afters(name);
        let children = session.client().list_children(&line);
        let shut = session.client().get_data(&shut);
        let left = session.client().list_children(&left);
        let read = async { Ok::<_, Error>(join3(children, shut, left).await) };
        let (children, shut, left) = session.ask(read).await?;
        self.view(session, name, children, shut, left).await
    }

    /// Builds a view from these responses, which must have been requested in this order.
    pub(crate) async fn view(
        &self,
        session: &Session,
        name: &LockName,
        children: Result<Vec<String>, Error>,
        shut: Result<(Vec<u8>, Stat), Error>,
        left: Result<Vec<String>, Error>,
    ) -> Result<View> {
        let mut view = View::parse(&self.0.paths.line(name), children, shut)?;
        if let Some(shut) = &mut view.shut {
            shut.path = self.0.paths.shut(name);
        }
        self.see_left(session, name, left, &mut view).await?;
        Ok(view)
    }

    /// Like `look`, but calls `sync` first so that the server catches up with its leader.
    pub(crate) async fn look_anew(&self, session: &Session, name: &LockName) -> Result<View> {
        let line = self.0.paths.line(name);
        let synced = session.client().sync(&line);
        let (synced, view) = futures_util::future::join(session.ask(synced), self.look(session, name)).await;
        synced?;
        view
    }

    /// Like `look`, but guaranteed to see a node whose creation was not confirmed.
    ///
    /// A server that lags or follows a deposed leader could omit that node, which would then stay until its
    /// session ends. `sync` does not rule this out, so this sends a quorum write over the same connection
    /// first.
    pub(crate) async fn look_surely(&self, session: &Session, name: &LockName) -> Result<View> {
        let written = self.stands(session, self.0.paths.root());
        // Both can be sent at once, because a server processes the requests of one connection in order.
        let (written, view) = futures_util::future::join(written, self.look(session, name)).await;
        written?;
        view
    }

    /// Returns the server time in milliseconds, by writing a node and taking its modification time.
    pub(crate) async fn server_time(&self, session: &Session) -> Result<i64> {
        let clock = self.0.paths.clock();
        for _ in 0..2 {
            match session.try_ask(session.client().set_data(&clock, b"", None)).await? {
                Ok(stat) => return Ok(stat.mtime),
                Err(Error::NoNode) => self.create(session, &clock, b"").await?,
                Err(error) => return Err(error.into()),
            }
        }
        Err(Fail::garbled("a node was deleted right after it was created"))
    }

    /// Creates a persistent node and its parents, unless it exists.
    pub(crate) async fn create(&self, session: &Session, path: &str, data: &[u8]) -> Result<()> {
        match self.try_create(session, path, data).await? {
            Ok(_) | Err(Error::NodeExists) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Like `create`, but returns ZooKeeper's result, so that the caller can tell whether the node existed.
    pub(crate) async fn try_create(
        &self,
        session: &Session,
        path: &str,
        data: &[u8],
    ) -> Result<Result<Stat, Error>> {
        let stays = zookeeper_client::CreateMode::Persistent.with_acls(session.acls());
        let create = || session.try_ask(session.client().create(path, data, &stays));
        let created = match create().await? {
            Err(Error::NoNode) => {
                session.ask(session.client().mkdir(crate::node::parent(path), &stays)).await?;
                create().await?
            }
            created => created,
        };
        Ok(created.map(|(stat, _)| stat))
    }
}

/// Converts a czxid to a token.
pub(crate) fn token(czxid: i64) -> Result<Token> {
    let token = u64::try_from(czxid).ok().and_then(Token::new);
    token.ok_or_else(|| Fail::garbled("invalid zxid"))
}

/// Returns a node's token: the one in its data if there is one, as after a move, and otherwise its czxid.
pub(crate) fn token_of(value: Option<&Value>, stat: &Stat) -> Result<Token> {
    match value.and_then(|value| value.token) {
        Some(token) => Ok(token),
        None => token(stat.czxid),
    }
}
