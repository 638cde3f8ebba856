//! Clients take turns at sweeping a store.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use leasehold::{
    Builder, Leasehold, Ledger, LockName, Marker, MarkerKind, MarkerOutcome, MemoryStore, Op, Record,
    RecordId, Result, StoreError, StoreErrorKind,
};
use leasehold_core::wrapper::Wrapper;
use leasehold_core::{Sweeper, Swept};
use tokio::time::sleep;

use crate::support::{display_inner, ms, paused, secs};

const DAY: Duration = Duration::from_secs(86_400);
/// The items of one page. A step reads one page, and takes 100 ms.
const PAGE: u64 = 1000;

/// A store with a fixed number of pages to sweep.
#[derive(Debug)]
struct Site {
    store: MemoryStore,
    /// The expired items of each page.
    expired: Mutex<Vec<u64>>,
    refuses_markers: AtomicBool,
}

/// One client's link to the site.
#[derive(Debug)]
struct Link {
    site: Arc<Site>,
    steps: AtomicU64,
    history_passes: AtomicU64,
    /// Whether its steps never end, as if its process had died.
    hangs: AtomicBool,
    is_denied: AtomicBool,
}

impl Site {
    fn new(pages: usize) -> Arc<Self> {
        let expired = Mutex::new(vec![0; pages]);
        Arc::new(Self { store: paused::store(), expired, refuses_markers: AtomicBool::new(false) })
    }

    fn client(self: &Arc<Self>) -> (Leasehold, Arc<Link>) {
        self.client_of(paused::builder())
    }

    fn client_of(self: &Arc<Self>, builder: Builder) -> (Leasehold, Arc<Link>) {
        let link = Arc::new(Link {
            site: self.clone(),
            steps: AtomicU64::new(0),
            history_passes: AtomicU64::new(0),
            hangs: AtomicBool::new(false),
            is_denied: AtomicBool::new(false),
        });
        (builder.store(link.clone()), link)
    }

    fn expire_in_each_page(&self, items: u64) {
        self.expired.lock().unwrap().iter_mut().for_each(|page| *page = (*page + items).min(PAGE));
    }

    fn expired(&self) -> u64 {
        self.expired.lock().unwrap().iter().sum()
    }
}

impl Link {
    fn steps(&self) -> u64 {
        self.steps.load(Ordering::SeqCst)
    }
}

display_inner!(Link);

#[async_trait]
impl Wrapper for Link {
    fn inner(&self) -> &dyn leasehold::Store {
        &self.site.store
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        Some(self)
    }
}

#[async_trait]
impl Ledger for Link {
    async fn mark(&self, mark: &Marker) -> Result<MarkerOutcome> {
        // Clients that have read at the same moment then race for the turn.
        sleep(ms(1)).await;
        if self.site.refuses_markers.load(Ordering::SeqCst) {
            return Err(StoreError::new(StoreErrorKind::Full, Op::Ledger, "site").into());
        }
        self.site.store.mark(mark).await
    }

    async fn markers(&self, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
        self.site.store.markers(kind, name).await
    }

    async fn unmark(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<bool> {
        self.site.store.unmark(kind, name, key).await
    }

    async fn record(&self, record: &Record) -> Result<RecordId> {
        self.site.store.record(record).await
    }

    async fn records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        limit: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        self.site.store.records(name, after, limit).await
    }

    fn sweeper(&self) -> Option<&dyn Sweeper> {
        Some(self)
    }
}

#[async_trait]
impl Sweeper for Link {
    fn needs_sweeping(&self) -> bool {
        true
    }

    async fn sweep(&self, from: &str, _dry_run: bool) -> Result<Swept> {
        self.steps.fetch_add(1, Ordering::SeqCst);
        sleep(if self.hangs.load(Ordering::SeqCst) { DAY } else { ms(100) }).await;
        if self.is_denied.load(Ordering::SeqCst) {
            return Err(StoreError::new(StoreErrorKind::Denied, Op::Ledger, "site").into());
        }
        let page = from.parse().unwrap_or(0);
        let mut expired = self.site.expired.lock().unwrap();
        let next = if page + 1 < expired.len() { Some((page + 1).to_string()) } else { None };
        Ok(Swept::new(PAGE, std::mem::take(&mut expired[page]), next))
    }

    async fn old_records(&self, _age: Duration, _from: &str) -> Result<(Vec<LockName>, Option<String>)> {
        self.history_passes.fetch_add(1, Ordering::SeqCst);
        Ok((Vec::new(), None))
    }

    async fn remove_records(&self, locks: &[(LockName, Duration)], dry_run: bool) -> Result<u64> {
        self.site.store.remove_records(locks, dry_run).await
    }
}

/// Makes two writes for each of `locks`. A sweep is due after 256.
async fn write(client: &Leasehold, locks: u32) {
    let lock = client.lock(format!("job:{}", fastrand::u64(..)));
    for _ in 0..locks {
        lock.acquire().await.unwrap().release().await.unwrap();
    }
}

/// Takes this many locks every 20 s.
async fn keep_writing(client: &Leasehold, locks: u32, minutes: u32) {
    for _ in 0..3 * minutes {
        write(client, locks).await;
        sleep(secs(20)).await;
    }
}

/// Returns the steps that a fleet takes in a tidy store. Its clients start `apart` from each other.
async fn steps_of_fleet(clients: u32, apart: Duration, pages: usize, locks: u32, minutes: u32) -> u64 {
    let site = Site::new(pages);
    let work = async |number: u32| {
        sleep(apart * number).await;
        let (client, link) = site.client();
        keep_writing(&client, locks, minutes).await;
        link.steps()
    };
    join_all((0..clients).map(work)).await.into_iter().sum()
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn six_clients_sweep_as_much_as_one() {
    // The busy clients start at the same moment, and their pass takes several rounds.
    let busy = (Duration::ZERO, 20, 128, 2);
    let quiet = (secs(50), 3, 1, 90);
    for (apart, pages, locks, minutes) in [busy, quiet] {
        let one = steps_of_fleet(1, apart, pages, locks, minutes).await;
        let six = steps_of_fleet(6, apart, pages, locks, minutes).await;
        assert!(one >= 20 && six * 10 <= one * 12, "{six} steps for six clients, and {one} for one");
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn sweeper_keeps_up_with_a_busy_fleet() {
    const PAGES: u64 = 200;
    let site = Site::new(PAGES.try_into().unwrap());
    let clients = [(); 2].map(|()| site.client().0);
    let expire = async {
        for _ in 0..360 {
            // That is 1,000 items a second, which would fill the store in 200 s.
            site.expire_in_each_page(5);
            sleep(secs(1)).await;
            assert!(site.expired() < PAGES * PAGE / 2, "{} items have expired", site.expired());
        }
    };
    tokio::join!(expire, join_all(clients.iter().map(|client| keep_writing(client, 128, 6))));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn dead_sweeper_is_replaced() {
    let site = Site::new(3);
    site.expire_in_each_page(PAGE);
    // Its step does not time out during the test, so it does not give up its turn.
    let (dead, dead_link) = site.client_of(paused::builder().timeout(secs(600)));
    dead_link.hangs.store(true, Ordering::SeqCst);
    write(&dead, 128).await;
    sleep(secs(3)).await;
    let (other, link) = site.client();
    write(&other, 128).await;
    sleep(secs(3)).await;
    assert_eq!((dead_link.steps(), link.steps()), (1, 0));
    keep_writing(&other, 128, 2).await;
    assert_eq!(site.expired(), 0);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn short_lived_clients_continue_each_others_pass_and_do_not_repeat_it() {
    let site = Site::new(6);
    site.expire_in_each_page(PAGE);
    let mut steps = Vec::new();
    for _ in 0..5 {
        let (client, link) = site.client();
        write(&client, 128).await;
        client.close().await.unwrap();
        steps.push(link.steps());
    }
    assert_eq!((steps, site.expired()), (vec![2, 2, 2, 0, 0], 0));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn client_whose_sweep_fails_gives_up_its_turn() {
    let site = Site::new(3);
    site.expire_in_each_page(PAGE);
    let (denied, link) = site.client();
    link.is_denied.store(true, Ordering::SeqCst);
    let (other, _) = site.client();
    for client in [&denied, &other] {
        write(client, 128).await;
        sleep(secs(5)).await;
    }
    assert_eq!((link.steps(), site.expired()), (1, 0));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn full_store_is_swept_without_a_turn() {
    let site = Site::new(3);
    site.expire_in_each_page(PAGE);
    site.refuses_markers.store(true, Ordering::SeqCst);
    let (client, _) = site.client();
    write(&client, 128).await;
    sleep(secs(5)).await;
    assert_eq!(site.expired(), 0);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn turn_from_before_a_backward_clock_step_is_ignored() {
    let site = Site::new(3);
    site.expire_in_each_page(PAGE);
    let turn = Marker {
        kind: MarkerKind::Job,
        name: LockName::parse("lh:sweep:turn").unwrap(),
        key: "7".to_owned(),
        by: "other/1/a".to_owned(),
        text: String::new(),
        lasting: DAY,
        age: Duration::ZERO,
    };
    site.store.mark(&turn).await.unwrap();
    let (client, _) = site.client();
    write(&client, 128).await;
    sleep(secs(5)).await;
    assert_eq!(site.expired(), 0);
    assert_eq!(site.store.markers(turn.kind, &turn.name).await.unwrap()[0].key, "8");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn history_has_a_turn_for_each_namespace_and_limit() {
    let site = Site::new(1);
    let mut passes = Vec::new();
    for (namespace, days) in [("prod", 7), ("prod", 7), ("prod", 2), ("test", 7)] {
        let (client, link) = site.client_of(paused::builder().namespace(namespace).history_keep(days * DAY));
        write(&client, 128).await;
        sleep(secs(3)).await;
        passes.push(link.history_passes.load(Ordering::SeqCst));
    }
    assert_eq!(passes, [1, 0, 1, 1]);
}
