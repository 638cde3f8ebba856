//! The store: the trait's verbs as scripts, and the waits.

use std::collections::HashSet;
use std::fmt;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{
    Capabilities, Claim, ClaimId, Clock, Cursor, Doctor, Doubt, Error, Expiry, Fencing, Leave, Ledger,
    LockName, Minting, Op, Overruled, Queueing, Reach, Release, Renew, Renewal, Result, Ruling, Shares,
    Snapshot, Standing, Store, StoreErrorKind, StoreUrl, Together, Turn, Unsupported, Wake, Watch,
};
use redis::{RedisWrite as _, Value};

use crate::batch::Batches;
use crate::config::Settings;
use crate::dial::{Dial, Dialer};
use crate::fail::{self, Fail};
use crate::keys::Keys;
use crate::line::Looked;
use crate::script::{Answer, CLAIM_ALL, LOOK};
use crate::servers::{Servers, Visit};
use crate::stated::{Stated, Text, split};
use crate::wake::Wakes;

/// Locks in a Redis, Valkey or Tair server. Clones share one connection.
///
/// See the [crate] for what it promises and what it cannot.
#[derive(Clone)]
pub struct RedisStore(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    pub(crate) settings: Settings,
    pub(crate) servers: Servers,
    pub(crate) wakes: Arc<Wakes>,
    pub(crate) batches: Batches,
    pub(crate) clock: Clock,
}

impl RedisStore {
    /// Prepares to speak to the server of a URL: `redis:`, `valkey:`, `tair:`, `redis+sentinel:`, each also over TLS,
    /// or `redis+unix:`; or to the nodes of a cluster: `redis+cluster:`, `rediss+cluster:`. Reads the files that the
    /// URL names; connects with the first call, not here.
    ///
    /// # Errors
    ///
    /// A URL that cannot be used, or a file in it that cannot be read.
    pub fn open(url: &StoreUrl) -> Result<Self> {
        Self::open_with(url, Clock::system())
    }

    /// As [`open`](Self::open), with waits by this clock. Leases are judged by the server's clock alone.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open).
    pub fn open_with(url: &StoreUrl, clock: Clock) -> Result<Self> {
        Self::with(Settings::parse(url)?, clock)
    }

    /// As [`open_with`](Self::open_with), with connections that are opened by `dial`.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open).
    pub fn open_through(url: &StoreUrl, clock: Clock, dial: Arc<dyn Dial>) -> Result<Self> {
        Self::with(Settings { dialer: Dialer(dial), ..Settings::parse(url)? }, clock)
    }

    pub(crate) fn with(settings: Settings, clock: Clock) -> Result<Self> {
        let opened = || {
            let wakes = Arc::new(Wakes::new()?);
            Ok((Servers::new(&settings, &clock, &wakes)?, wakes))
        };
        let opened: fail::Result<_> = opened();
        let (servers, wakes) = opened.map_err(|fail| fail.into_error(Op::Open, None, &settings.label))?;
        Ok(Self(Arc::new(Shared { settings, servers, wakes, batches: Batches::default(), clock })))
    }

    pub(crate) fn keys(&self, name: &LockName) -> Result<Keys> {
        Keys::of(&self.0.settings.prefix, name)
    }

    pub(crate) fn prefix(&self) -> &str {
        &self.0.settings.prefix
    }

    pub(crate) fn servers(&self) -> &Servers {
        &self.0.servers
    }

    pub(crate) fn failed(&self, op: Op, name: Option<&LockName>) -> impl Fn(Fail) -> Error {
        move |fail| fail.into_error(op, name, &self.0.settings.label)
    }

    /// The server's clock says when, ours how long.
    pub(crate) fn after(&self, wait: Duration) -> leasehold_core::BootTime {
        self.0.clock.now().after(wait)
    }

    pub(crate) async fn look(&self, name: &LockName, keys: &Keys) -> fail::Result<Looked> {
        let value = self.0.servers.run(&LOOK, &keys.line(), &[]).await?;
        Looked::parse(name, keys.plain(), value)
    }

    /// What the server said of a claim.
    fn stated(&self, claim: &Claim, keys: &Keys, value: Value) -> Result<Stated> {
        let fails = self.failed(Op::Claim, Some(&claim.name));
        let stated = Stated::parse(claim, keys, value).map_err(fails)?;
        stated.map_err(|overruled| overruled.into_error(&self.0.settings.label, claim))
    }

    /// Whether a name may go straight to the next in line, or be granted in a batch. A grant that replicas must have is asked
    /// for alone, and so is one that a server may have to refuse after a restart; and the counter of tokens of a cluster is no
    /// one key.
    pub(crate) fn passes_on(&self) -> bool {
        let Shared { settings, servers, .. } = &*self.0;
        !servers.is_cluster() && settings.min_replicas == 0 && settings.restart_delay.is_zero()
    }

    /// What a server of this store has to be told of besides: see [`Keys::untold`].
    pub(crate) fn untold(&self, keys: &Keys, ids: &[ClaimId]) -> Vec<String> {
        if self.0.servers.is_cluster() { keys.untold(ids) } else { Vec::new() }
    }

    /// Where too few replicas have what was just granted, it is given back.
    pub(crate) async fn replicate(&self, visit: &Visit, claims: &[&Claim]) -> Result<()> {
        let wanted = self.0.settings.min_replicas;
        if wanted == 0 {
            return Ok(());
        }
        let name = claims.first().map(|claim| &claim.name);
        match Box::pin(visit.node.link.replicated(&visit.live, wanted)).await {
            Ok(true) => Ok(()),
            Ok(false) => {
                for claim in claims {
                    // Whoever asks again does so under the same id, which is then spent.
                    self.release(&claim.name, claim.id, Leave::Open).await?;
                }
                Err(self.failed(Op::Claim, name)(too_few(wanted)))
            }
            Err(fail) => Err(self.failed(Op::Claim, name)(fail.unknown())),
        }
    }
}

pub(crate) fn too_few(wanted: u32) -> Fail {
    let message = format!("fewer than {wanted} replicas have it (min_replicas={wanted})");
    Fail::new(StoreErrorKind::Unavailable, message).help("look at its replicas: `redis-cli INFO replication`")
}

#[async_trait]
impl Store for RedisStore {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            fencing: Fencing::BestEffort,
            minting: Minting::Counter,
            shares: Shares::Any,
            queueing: Queueing::OnRequest,
            expiry: Expiry::PerClaim,
            wake: Wake::Push,
            closing: true,
            together: true,
            reshaping: true,
            succession: true,
            aftermath: true,
            reach: Reach::Fleet,
            ttl: Duration::from_millis(100)..=Duration::from_secs(24 * 60 * 60),
        }
    }

    async fn claim(&self, claim: &Claim) -> Result<Standing> {
        let _under_way = self.0.batches.under_way();
        let granted = self.claim_in_batch(claim).await;
        match granted.map_err(self.failed(Op::Claim, Some(&claim.name)))? {
            Some(token) => Ok(Stated::simply(claim, token).standing(claim, 0)),
            // On the heap, or all who go in a batch would carry the room for it about.
            None => Box::pin(self.claim_alone(claim)).await,
        }
    }

    async fn claim_all(&self, claims: &[Claim]) -> Result<Together> {
        let mut names = HashSet::new();
        if let Some(twice) = claims.iter().find(|claim| !names.insert(&claim.name)) {
            return Err(Overruled::NamedTwice.into_error(&self.0.settings.label, twice));
        }
        let of = claims.iter().map(|claim| self.keys(&claim.name)).collect::<Result<Vec<_>>>()?;
        let Some(first) = of.first() else { return Ok(Together::All(Vec::new())) };
        let slot = |keys: &Keys| self.0.servers.slot(keys.plain());
        if of.iter().any(|keys| slot(keys) != slot(first)) {
            let what = "claiming names of several slots of a cluster in one step";
            let help = "names with the same part in braces share a slot: {orders}:1, {orders}:2";
            return Err(Unsupported::new(what).help(help).into());
        }
        let untold = |(claim, names): (&Claim, &Keys)| {
            let ids: Vec<ClaimId> = claim.succeeds.into_iter().chain([claim.id]).collect();
            self.untold(names, &ids)
        };
        let untold: Vec<String> = claims.iter().zip(&of).flat_map(untold).collect();
        let mut call = CLAIM_ALL.call(1 + 2 * claims.len() + untold.len(), 300 * claims.len());
        call.arg(self.0.servers.tokens(first));
        of.iter().for_each(|keys| keys.tell(&mut call));
        call.arg(untold);
        claims.iter().for_each(|claim| call.write_arg_fmt(Text { claim, channel: "", run: 0 }));
        let fails = self.failed(Op::Claim, None);
        let mut route = self.0.servers.route(first.plain());
        let (visit, value) = loop {
            let visit = route.here().await.map_err(&fails)?;
            let claimed = match visit.node.link.may_grant(&visit.live) {
                Ok(()) => visit.run(&CLAIM_ALL, &call).await,
                Err(fail) => Err(fail),
            };
            match claimed {
                Ok(value) => break (visit, value),
                Err(fail) => route.turn(&visit, fail).await.map_err(&fails)?,
            }
        };
        let mut answer = Answer::new(value).map_err(&fails)?;
        let what = answer.text().map_err(&fails)?;
        answer.next().map_err(&fails)?;
        if what == "A" {
            let told = Answer::new(answer.next().map_err(&fails)?).map_err(&fails)?;
            let mut standings = Vec::with_capacity(claims.len());
            for ((claim, keys), value) in claims.iter().zip(&of).zip(told.rest()) {
                standings.push(self.stated(claim, keys, value)?.standing(claim, 0));
            }
            self.replicate(&visit, &claims.iter().collect::<Vec<_>>()).await?;
            return Ok(Together::All(standings));
        }
        let index = usize::try_from(answer.natural().map_err(&fails)?).unwrap_or(0);
        let Some((claim, keys)) = claims.get(index).zip(of.get(index)) else {
            return Err(fails(Fail::garbled("a claim that was not stated")));
        };
        let stated = self.stated(claim, keys, answer.next().map_err(&fails)?)?;
        // Whatever its turn, it stands nowhere, so there is no turn to wait for.
        let now = Claim { turn: Turn::Now, ..claim.clone() };
        Ok(Together::None { index, standing: Stated { wants: false, ..stated }.standing(&now, 0) })
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        let keys = self.keys(name)?;
        let fails = self.failed(Op::Wait, Some(name));
        let (since, claimed) = split(since);
        let done = match Watch::parse(&since) {
            Some(Watch::Turn(id)) => self.await_turn(name, &keys, id, claimed).await,
            Some(Watch::Hold(id)) => {
                let gone = |looked: &Looked| {
                    looked.broken || looked.line.rule(looked.at.boot, Watch::Hold(id)) == Ruling::Ready
                };
                self.await_change(name, &keys, gone, Some(id)).await
            }
            Some(Watch::Any(_)) => Ok(()),
            None if since.as_bytes().first() == Some(&b'l') => {
                self.await_change(name, &keys, |looked| looked.cursor() != since, None).await
            }
            None => Ok(()),
        };
        done.map_err(fails)
    }

    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        self.renew_all(batch).await
    }

    async fn release(&self, name: &LockName, id: ClaimId, leave: Leave) -> Result<Release> {
        let _under_way = self.0.batches.under_way();
        let fails = self.failed(Op::Release, Some(name));
        if leave == Leave::Open && self.release_in_batch(name, id).await.map_err(fails)? {
            self.0.wakes.forget(id);
            return Ok(Release::Released);
        }
        Box::pin(self.release_alone(name, id, leave)).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        let keys = self.keys(name)?;
        let looked = self.look(name, &keys).await.map_err(self.failed(Op::Inspect, Some(name)))?;
        Ok(looked.snapshot(name))
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        self.names(prefix, after).await.map_err(self.failed(Op::List, None))
    }

    async fn anchor(&self) -> Result<Option<OwnedFd>> {
        Ok(None)
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        Some(self)
    }

    async fn doubt(&self) -> Doubt {
        self.0.servers.doubt().await
    }

    fn doctor(&self) -> Option<&dyn Doctor> {
        Some(self)
    }

    async fn close(&self) -> Result<()> {
        self.0.wakes.close();
        self.0.servers.close().await;
        Ok(())
    }
}

impl fmt::Display for RedisStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.settings.label)
    }
}

impl fmt::Debug for RedisStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisStore").field("server", &self.0.settings.label).finish_non_exhaustive()
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.wakes.close();
    }
}
