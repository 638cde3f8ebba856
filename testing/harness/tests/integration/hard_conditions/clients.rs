//! The clients of a case, and the checks that they are served.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::{join_all, select_all};
use leasehold::config::DEFAULT_TTL;
use leasehold::{Lease, Leasehold, Queueing};
use leasehold_harness::servers::production::{Deployment, PASSWORD};
use tempfile::NamedTempFile;
use tokio::task::JoinHandle;

/// How many leases a holder has.
const LEASES: usize = 100;
/// Enough concurrent callers to use all connections of a pool.
const CALLERS: usize = 20;
/// How long to wait for something that must happen.
pub(super) const PATIENCE: Duration = Duration::from_secs(90);

/// The URLs of a deployment. Each address is the first in one of them, so some client depends on the one that fails.
pub(super) struct Access {
    pub(super) urls: Vec<String>,
    password: NamedTempFile,
}

impl Access {
    pub(super) fn to(deployment: &impl Deployment) -> Self {
        Self::through(deployment, &deployment.addresses())
    }

    pub(super) fn through(deployment: &impl Deployment, addresses: &[SocketAddr]) -> Self {
        let password = NamedTempFile::new().unwrap();
        let url = |first| {
            let mut addresses = addresses.to_vec();
            addresses.rotate_left(first);
            deployment.url_with_login(&addresses, password.path())
        };
        let access = Self { urls: (0..addresses.len()).map(url).collect(), password };
        access.write_password(PASSWORD);
        access
    }

    pub(super) fn write_password(&self, password: &str) {
        let new = NamedTempFile::new().unwrap();
        std::fs::write(&new, format!("{password}\n")).unwrap();
        new.persist(self.password.path()).unwrap();
    }
}

pub(super) async fn connect(url: &str) -> Leasehold {
    Leasehold::connect(url).await.unwrap()
}

pub(super) async fn take(client: &Leasehold, prefix: &str, count: usize) -> Vec<Lease> {
    take_for(client, prefix, count, DEFAULT_TTL).await
}

/// Takes `count` free locks at once.
async fn take_for(client: &Leasehold, prefix: &str, count: usize, ttl: Duration) -> Vec<Lease> {
    let take = |index| async move { client.lock(format!("{prefix}-{index}")).ttl(ttl).try_acquire().await };
    let mut leases = Vec::new();
    let mut errors = Vec::new();
    for result in join_all((0..count).map(take)).await {
        match result {
            Ok(lease) => leases.push(lease.expect("the lock is free")),
            Err(error) => errors.push(error),
        }
    }
    assert!(errors.is_empty(), "{prefix}: {} of {count} acquires failed: {}", errors.len(), errors[0]);
    leases
}

pub(super) async fn release(leases: Vec<Lease>) {
    // An async closure here crashes rustc 1.95 in incremental builds.
    let release = |lease: Lease| async move {
        let name = lease.name().clone();
        lease.release().await.unwrap_or_else(|error| panic!("releasing {name}: {error}"));
    };
    join_all(leases.into_iter().map(release)).await;
}

/// The clients that share one URL.
struct Group {
    url: String,
    /// It sends nothing but renewals, so no other request repairs its connections.
    holder: Leasehold,
    leases: Vec<Lease>,
    /// It is connected and idle when the condition begins.
    bystander: Leasehold,
    waiter: Option<JoinHandle<leasehold::Result<Lease>>>,
}

/// Clients that were at work before the condition began.
pub(super) struct Fleet(Vec<Group>);

impl Fleet {
    pub(super) async fn start(access: &Access) -> Self {
        Self::with_ttl(access, DEFAULT_TTL).await
    }

    /// Starts a holder of 100 leases and a bystander for each URL.
    pub(super) async fn with_ttl(access: &Access, ttl: Duration) -> Self {
        let mut groups = Vec::new();
        for (index, url) in access.urls.iter().enumerate() {
            let (holder, bystander) = (connect(url).await, connect(url).await);
            release(take(&bystander, &format!("before-{index}"), CALLERS).await).await;
            let leases = take_for(&holder, &format!("held-{index}"), LEASES, ttl).await;
            groups.push(Group { url: url.clone(), holder, leases, bystander, waiter: None });
        }
        Self(groups)
    }

    /// Adds a client that waits for each holder's first lock. Only an outage may end a wait.
    pub(super) async fn with_waiters(mut self) -> Self {
        for Group { url, leases, bystander, waiter, .. } in &mut self.0 {
            let (client, name) = (connect(url).await, leases[0].name().to_string());
            assert!(client.lock(&name).try_acquire().await.unwrap().is_none());
            let lock = client.lock(&name);
            *waiter = Some(tokio::spawn(async move { lock.acquire().await }));
            let limit = client.clock().now().after(PATIENCE);
            while client.capabilities().queueing != Queueing::Never
                && bystander.inspect(&name).await.unwrap().waiters.is_empty()
            {
                assert!(client.clock().now() < limit, "the waiter is not queued");
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        self
    }

    /// Adds a client with one lease of this TTL, and a full pool of idle connections.
    pub(super) async fn with_lease(mut self, ttl: Duration) -> Self {
        let (url, bystander) = (self.0[0].url.clone(), self.0[0].bystander.clone());
        let holder = connect(&url).await;
        release(take(&holder, "warm", 2 * LEASES).await).await;
        let leases = vec![holder.lock("short").ttl(ttl).acquire().await.unwrap()];
        self.0.push(Group { url, holder, leases, bystander, waiter: None });
        self
    }

    /// Checks that the bystanders can take locks.
    pub(super) async fn bystanders_are_served(&self) {
        let serve = async |(index, group): (usize, &Group)| {
            release(take(&group.bystander, &format!("bystander-{index}"), CALLERS).await).await;
        };
        join_all(self.0.iter().enumerate().map(serve)).await;
    }

    /// Checks that the bystanders and new clients can take locks, and that the fleet [carries on](Self::carries_on).
    pub(super) async fn all_are_served(self) {
        self.bystanders_are_served().await;
        let serve = async |(index, group): (usize, &Group)| {
            release(take(&connect(&group.url).await, &format!("newcomer-{index}"), CALLERS).await).await;
        };
        join_all(self.0.iter().enumerate().map(serve)).await;
        self.carries_on().await;
    }

    /// Checks that all leases last for another TTL and exclude others, and that the waiters then get their turn.
    pub(super) async fn carries_on(self) {
        let leases = self.0.iter().flat_map(|group| &group.leases);
        let losses = leases.map(|lease| Box::pin(async move { (lease.name(), lease.lost().await) }));
        if let Ok(((name, lost), ..)) =
            tokio::time::timeout(self.0[0].leases[0].ttl(), select_all(losses)).await
        {
            panic!("{name} was lost: {lost}");
        }
        for (index, Group { holder, leases, bystander, waiter, .. }) in self.0.into_iter().enumerate() {
            for lease in leases.iter().step_by(10) {
                let rival = bystander.lock(lease.name().as_str()).try_acquire().await.unwrap();
                assert!(rival.is_none(), "{} has two holders", lease.name());
            }
            release(take(&holder, &format!("after-{index}"), CALLERS).await).await;
            let token = leases[0].check().unwrap();
            let ended_early = waiter.as_ref().is_some_and(JoinHandle::is_finished);
            release(leases).await;
            if let Some(waiter) = waiter {
                let lease = tokio::time::timeout(PATIENCE, waiter).await.expect("the waiter gets its turn");
                let lease = lease.unwrap().unwrap_or_else(|error| panic!("the wait failed: {error}"));
                assert!(!ended_early && lease.token() > token, "{} had two holders", lease.name());
                lease.release().await.unwrap();
            }
        }
    }
}
