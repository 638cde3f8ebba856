//! The `Store` implementation for Redis.

use std::collections::HashSet;
use std::fmt;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{
    BatchResult, Capabilities, Claim, ClaimId, ClaimStatus, Clock, Cursor, Doctor, Error, Expiry, Fencing,
    Ledger, LockModeSupport, LockName, Op, Owner, QueuePolicy, Queueing, Reach, Readiness, Rejection,
    Release, ReleaseMode, Renew, Renewal, Result, Snapshot, Store, StoreErrorKind, StoreUrl, SuspectedLoss,
    TokenSource, Unsupported, Wake, Watch,
};
use redis::{RedisWrite as _, Value};

use crate::batch::Batches;
use crate::config::Settings;
use crate::dial::{Dial, Dialer};
use crate::fail::{self, Fail};
use crate::keys::Keys;
use crate::line::Looked;
use crate::pack::Packed;
use crate::script::{Answer, CLAIM_ALL, END_COOLDOWN, LOOK, number};
use crate::servers::{Servers, Visit};
use crate::stated::{Stated, Text, split};
use crate::wake::Wakes;

/// A lock store backed by Redis, Valkey or Tair. Clones share one connection.
///
/// See the [crate] documentation for guarantees and limitations.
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
    /// Creates a store from a URL: `redis:`, `valkey:`, `tair:`, `redis+sentinel:`, `redis+cluster:`, their
    /// TLS variants, or `redis+unix:`. Reads the files that the URL names, but does not connect until the
    /// first request.
    ///
    /// # Errors
    ///
    /// Returns an error if the URL is invalid or a file that it names cannot be read.
    pub fn open(url: &StoreUrl) -> Result<Self> {
        Self::open_with(url, Clock::system())
    }

    /// Like [`open`](Self::open), but times waits with `clock`. Lease expiry still depends only on the
    /// server's clock.
    ///
    /// # Errors
    ///
    /// Same as [`open`](Self::open).
    pub fn open_with(url: &StoreUrl, clock: Clock) -> Result<Self> {
        Self::with(Settings::parse(url)?, clock)
    }

    /// Like [`open_with`](Self::open_with), but opens connections through `dial`.
    ///
    /// # Errors
    ///
    /// Same as [`open`](Self::open).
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

    /// Converts a duration reported by the server to a deadline on the local clock.
    pub(crate) fn after(&self, wait: Duration) -> leasehold_core::BootTime {
        self.0.clock.now().after(wait)
    }

    pub(crate) async fn look(&self, name: &LockName, keys: &Keys) -> fail::Result<Looked> {
        let value = self.0.servers.run(&LOOK, &keys.line(), &[]).await?;
        Looked::parse(name, keys.plain(), value)
    }

    /// Parses the server's response to a claim.
    fn stated(&self, claim: &Claim, keys: &Keys, value: Value) -> Result<Stated> {
        let fails = self.failed(Op::Claim, Some(&claim.name));
        let stated = Stated::parse(claim, keys, value).map_err(fails)?;
        stated.map_err(|overruled| overruled.into_error(&self.0.settings.label, claim))
    }

    /// Returns whether direct handoff and batching are allowed. Grants that need replica confirmation or are
    /// subject to `restart_delay` must be requested individually, and a cluster has no single token counter.
    pub(crate) fn passes_on(&self) -> bool {
        let Shared { settings, servers, .. } = &*self.0;
        !servers.is_cluster() && settings.min_replicas == 0 && settings.restart_delay.is_zero()
    }

    /// Returns the extra keys that a script must declare, which is none outside a cluster. See
    /// [`Keys::untold`].
    pub(crate) fn untold(&self, keys: &Keys, ids: &[ClaimId]) -> Vec<String> {
        if self.0.servers.is_cluster() { keys.untold(ids) } else { Vec::new() }
    }

    /// Waits until `min_replicas` replicas have the new grants, and releases the grants if too few do.
    pub(crate) async fn replicate(&self, visit: &Visit, claims: &[&Claim]) -> Result<()> {
        let wanted = self.0.settings.min_replicas;
        if wanted == 0 {
            return Ok(());
        }
        let name = claims.first().map(|claim| &claim.name);
        match Box::pin(visit.node.link.replicated(&visit.live, wanted)).await {
            Ok(true) => Ok(()),
            Ok(false) => {
                let mut undone = true;
                for claim in claims {
                    // An upgrade, downgrade or transfer changes a lease that is in use, which must not be released.
                    // Any other claim is retried under the same id, which is then spent.
                    undone &= claim.succeeds.is_none()
                        && self.release(&claim.name, claim.id, ReleaseMode::Open).await.is_ok();
                }
                let fail = too_few(wanted);
                Err(self.failed(Op::Claim, name)(if undone { fail } else { fail.unknown() }))
            }
            Err(fail) => Err(self.failed(Op::Claim, name)(fail.unknown())),
        }
    }

    /// Waits until `min_replicas` replicas have everything written during this visit.
    pub(crate) async fn await_replicas(&self, visit: &Visit) -> fail::Result<()> {
        let wanted = self.0.settings.min_replicas;
        if wanted == 0 || visit.node.link.replicated(&visit.live, wanted).await.map_err(Fail::unknown)? {
            return Ok(());
        }
        Err(too_few(wanted).unknown())
    }
}

fn too_few(wanted: u32) -> Fail {
    let message = format!("fewer than {wanted} replicas confirmed the write (min_replicas={wanted})");
    Fail::new(StoreErrorKind::Unavailable, message).help("check the replicas: `redis-cli INFO replication`")
}

#[async_trait]
impl Store for RedisStore {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            fencing: Fencing::BestEffort,
            minting: TokenSource::Counter,
            shares: LockModeSupport::Any,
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

    async fn claim(&self, claim: &Claim) -> Result<ClaimStatus> {
        let _under_way = self.0.batches.under_way();
        let granted = self.claim_in_batch(claim).await;
        match granted.map_err(self.failed(Op::Claim, Some(&claim.name)))? {
            Some(token) => Ok(Stated::simply(claim, token).standing(claim, 0)),
            // Boxed so that batched claims do not pay for the size of this future.
            None => Box::pin(self.claim_alone(claim, true)).await,
        }
    }

    /// A claim and a renewal take one round trip each, so the usual entry and grant last long enough, provided the
    /// grant starts with the waiter's own request and not with another client's release.
    async fn claim_with_allowance(
        &self,
        claim: &Claim,
        _allowance: std::time::Duration,
    ) -> Result<ClaimStatus> {
        self.claim_alone(claim, false).await
    }

    async fn claim_all(&self, claims: &[Claim]) -> Result<BatchResult> {
        let mut names = HashSet::new();
        if let Some(twice) = claims.iter().find(|claim| !names.insert(&claim.name)) {
            return Err(Rejection::NamedTwice.into_error(&self.0.settings.label, twice));
        }
        let of = claims.iter().map(|claim| self.keys(&claim.name)).collect::<Result<Vec<_>>>()?;
        let Some(first) = of.first() else { return Ok(BatchResult::All(Vec::new())) };
        let slot = |keys: &Keys| self.0.servers.slot(keys.plain());
        if of.iter().any(|keys| slot(keys) != slot(first)) {
            let what = "acquiring locks in different cluster slots atomically";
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
            return Ok(BatchResult::All(standings));
        }
        let index = usize::try_from(answer.natural().map_err(&fails)?).unwrap_or(0);
        let Some((claim, keys)) = claims.get(index).zip(of.get(index)) else {
            return Err(fails(Fail::garbled("a result for a claim that was not sent")));
        };
        let stated = self.stated(claim, keys, answer.next().map_err(&fails)?)?;
        // A failed multi-claim leaves no queue entry, so there is no turn to wait for, whatever the queue
        // policy.
        let now = Claim { turn: QueuePolicy::Now, ..claim.clone() };
        Ok(BatchResult::None { index, standing: Stated { wants: false, ..stated }.standing(&now, 0) })
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        let keys = self.keys(name)?;
        let fails = self.failed(Op::Wait, Some(name));
        let (since, claimed) = split(since);
        let done = match Watch::parse(&since) {
            Some(Watch::Turn(id)) => self.await_turn(name, &keys, id, claimed).await,
            Some(Watch::Hold(id)) => {
                let gone = |looked: &Looked| {
                    looked.broken || looked.line.rule(looked.at.boot, Watch::Hold(id)) == Readiness::Ready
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

    async fn release(&self, name: &LockName, id: ClaimId, leave: ReleaseMode) -> Result<Release> {
        let _under_way = self.0.batches.under_way();
        let fails = self.failed(Op::Release, Some(name));
        if leave == ReleaseMode::Open && self.release_in_batch(name, id).await.map_err(fails)? {
            self.0.wakes.forget(id);
            return Ok(Release::Released);
        }
        Box::pin(self.release_alone(name, id, leave)).await
    }

    async fn end_cooldown(&self, name: &LockName, by: &Owner) -> Result<bool> {
        let keys = self.keys(name)?;
        let mut all = vec![keys.plain().to_owned(), keys.index()];
        all.extend(self.untold(&keys, &[]));
        let ended = self.0.servers.run(&END_COOLDOWN, &all, &[Packed(by).to_string().into_bytes()]).await;
        Ok(ended.and_then(|ended| number(&ended)).map_err(self.failed(Op::Release, Some(name)))? == 1)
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

    async fn doubt(&self) -> SuspectedLoss {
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
