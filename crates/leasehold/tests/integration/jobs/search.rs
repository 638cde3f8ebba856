//! The search of the history for older versions' jobs goes on where an earlier reader has stopped.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use leasehold::backend::{Ledger, MarkerOutcome, Store, async_trait, wrapper};
use leasehold::jobs::list::{self, Index, JobStatus, SEARCHED_RECORDS, Search};
use leasehold::{Leasehold, LockName, Marker, MarkerKind, MemoryStore, Record, RecordId, Result};
use leasehold_core::{Op, StoreError, StoreErrorKind};

use super::{HOUR, MINUTE, World, name};

const BOOKMARKS: &str = "lh:jobs:searched";

/// Counts the markers and records that a client reads.
#[derive(Debug)]
struct Counted {
    store: Arc<MemoryStore>,
    rows: AtomicUsize,
    is_read_only: AtomicBool,
}

impl Counted {
    fn count<T>(&self, rows: Result<Vec<T>>) -> Result<Vec<T>> {
        rows.inspect(|rows| _ = self.rows.fetch_add(rows.len(), Ordering::SeqCst))
    }

    fn check_write(&self) -> Result<()> {
        if self.is_read_only.load(Ordering::SeqCst) {
            return Err(StoreError::new(StoreErrorKind::Denied, Op::Ledger, "memory:").into());
        }
        Ok(())
    }
}

impl fmt::Display for Counted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.store.fmt(f)
    }
}

impl wrapper::Wrapper for Counted {
    fn inner(&self) -> &dyn Store {
        &*self.store
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        Some(self)
    }
}

#[async_trait]
impl Ledger for Counted {
    async fn mark(&self, marker: &Marker) -> Result<MarkerOutcome> {
        self.check_write()?;
        self.store.mark(marker).await
    }

    async fn marks(&self, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
        self.count(self.store.marks(kind, name).await)
    }

    async fn unmark(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<bool> {
        self.check_write()?;
        self.store.unmark(kind, name, key).await
    }

    async fn record(&self, record: &Record) -> Result<RecordId> {
        self.store.record(record).await
    }

    async fn records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        limit: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        self.count(self.store.records(name, after, limit).await)
    }
}

/// A program that reads the list, once or repeatedly.
struct Reader<'a> {
    world: &'a World,
    store: Arc<Counted>,
    client: Leasehold,
    search: Search,
    jobs: Vec<JobStatus>,
    prefix: &'static str,
    limit: usize,
}

impl<'a> Reader<'a> {
    fn new(world: &'a World) -> Self {
        Self::within(world, world, "")
    }

    /// Reads the store of `owner` with the configuration of `world`.
    fn within(world: &'a World, owner: &World, namespace: &str) -> Self {
        let store =
            Arc::new(Counted { store: owner.store.clone(), rows: 0.into(), is_read_only: false.into() });
        let client =
            Leasehold::builder().clock(owner.clock.clone()).namespace(namespace).store(store.clone());
        let search = Search::default();
        Self { world, store, client, search, jobs: Vec::new(), prefix: "", limit: SEARCHED_RECORDS }
    }

    fn read_only(self) -> Self {
        self.store.is_read_only.store(true, Ordering::SeqCst);
        self
    }

    async fn names(&mut self) -> Vec<String> {
        let Self { world, client, search, jobs, prefix, limit, store: _ } = self;
        let config = &world.config;
        let index = Index::read(client, config, None).await.unwrap().remember(jobs);
        index.search(client, config, search, prefix, *limit).await.unwrap();
        let names = index.names().chain(search.found()).filter(|name| name.as_str().starts_with(*prefix));
        let names = names.cloned().collect();
        *jobs = index.jobs_after(client, config, search, &names).await.unwrap();
        jobs.iter().map(|job| job.name.to_string()).collect()
    }

    async fn rows(&mut self) -> usize {
        self.names().await;
        self.store.rows.swap(0, Ordering::SeqCst)
    }
}

impl World {
    async fn old_job(&self, of: &str) {
        self.old_run(of, "ok", Some(HOUR)).await;
    }

    /// Writes enough records of an ordinary lock for a bookmark.
    async fn other_runs(&self, of: &str) {
        for _ in 0..200 {
            self.old_run(of, "ok", None).await;
        }
    }

    async fn bookmarks(&self) -> Vec<Marker> {
        self.store.marks(MarkerKind::Job, &name(BOOKMARKS)).await.unwrap()
    }

    /// Returns a store whose only job, `a`, is in the list and before a bookmark.
    async fn bookmarked() -> Self {
        let world = Self::new();
        world.old_job("a").await;
        world.other_runs("plain").await;
        assert_eq!(Reader::new(&world).names().await, ["a"]);
        assert_eq!(world.bookmarks().await.len(), 1);
        world
    }
}

#[tokio::test]
async fn ten_times_the_history_takes_the_same_rows() {
    let world = World::new();
    let mut rows = Vec::new();
    for runs in [40, 360] {
        for run in 0..3 * runs {
            world.old_job(&format!("job:{}", run % 3)).await;
        }
        assert_eq!(Reader::new(&world).names().await.len(), 3);
        rows.push(Reader::new(&world).read_only().rows().await);
    }
    // For each job 32 records, two facts and its place in the index. The search reads the bookmark and 8 records.
    assert_eq!(rows, [3 * 35 + 9; 2]);
    assert_eq!(world.bookmarks().await.len(), 1);
}

#[tokio::test]
async fn a_job_that_an_older_version_runs_later_is_found() {
    let world = World::bookmarked().await;
    world.old_job("b").await;
    world.other_runs("plain").await;
    assert_eq!(Reader::new(&world).names().await, ["a", "b"]);
    assert_eq!(Reader::new(&world).names().await, ["a", "b"]);
}

#[tokio::test]
async fn a_few_new_records_cause_no_write() {
    let world = World::bookmarked().await;
    let before = world.bookmarks().await;
    world.old_run("plain", "ok", None).await;
    Reader::new(&world).names().await;
    assert_eq!(world.bookmarks().await, before);
}

#[tokio::test]
async fn a_reader_that_may_not_write_finds_the_jobs_every_time() {
    let world = World::bookmarked().await;
    world.old_job("b").await;
    world.other_runs("plain").await;
    assert_eq!(Reader::new(&world).read_only().names().await, ["a", "b"]);
    let mut service = Reader::new(&world).read_only();
    assert_eq!(service.names().await, ["a", "b"]);
    service.store.rows.store(0, Ordering::SeqCst);
    // A record for each job, three markers for the listed one, and the search.
    assert_eq!(service.rows().await, 2 + 3 + 8);
    assert_eq!(service.jobs.len(), 2);
}

#[tokio::test]
async fn a_reader_that_repeats_moves_the_bookmark_for_the_others() {
    let world = World::bookmarked().await;
    let before = Reader::new(&world).rows().await;
    let mut service = Reader::new(&world);
    for _ in 0..1000 {
        world.old_run("plain", "ok", None).await;
        service.names().await;
    }
    assert!(Reader::new(&world).rows().await <= before + 100);
}

#[tokio::test]
async fn a_reader_of_some_names_hides_no_others() {
    let world = World::new();
    world.old_job("a").await;
    world.old_job("b").await;
    world.other_runs("plain").await;
    assert_eq!(Reader { prefix: "b", ..Reader::new(&world) }.names().await, ["b"]);
    assert_eq!(world.bookmarks().await.len(), 1);
    assert_eq!(Reader::new(&world).names().await, ["a", "b"]);
}

#[tokio::test]
async fn a_search_that_was_cut_short_leaves_no_bookmark() {
    let world = World::new();
    world.old_job("a").await;
    world.other_runs("plain").await;
    let mut service = Reader { limit: 150, ..Reader::new(&world) };
    assert!(service.names().await.is_empty());
    service.limit = SEARCHED_RECORDS;
    world.other_runs("plain").await;
    service.names().await;
    assert_eq!(Reader::new(&world).names().await, ["a"]);
}

#[tokio::test]
async fn other_rules_and_other_namespaces_have_their_own_bookmarks() {
    let world = World::new();
    world.old_job("shop:a").await;
    world.old_run("report:1", "ok", None).await;
    world.other_runs("plain").await;
    assert!(Reader::within(&world, &world, "mail").names().await.is_empty());
    assert_eq!(Reader::within(&world, &world, "shop").names().await, ["a"]);
    assert_eq!(Reader::new(&world).names().await, ["shop:a"]);
    let with_rule = World::configured("[[lock]]\nmatch = 'report:*'\noverdue = '2h'");
    assert_eq!(Reader::within(&with_rule, &world, "").names().await, ["report:1", "shop:a"]);
    assert_eq!(world.bookmarks().await.len(), 2);
}

#[tokio::test]
async fn a_bookmark_is_ignored_if_its_record_is_gone_or_has_changed() {
    let [bookmark] = World::bookmarked().await.bookmarks().await.try_into().unwrap();
    for has_reused_the_id in [false, true] {
        let world = World::new();
        world.old_job("a").await;
        assert_eq!(Reader::new(&world).names().await, ["a"]);
        world.store.mark(&bookmark).await.unwrap();
        world.old_job("b").await;
        if has_reused_the_id {
            world.other_runs("other").await;
        }
        assert_eq!(Reader::new(&world).names().await, ["a", "b"]);
    }
}

#[tokio::test]
async fn a_job_that_the_index_has_lost_is_found_again() {
    let world = World::bookmarked().await;
    for part in 0..16 {
        let index = name(&format!("lh:jobs:{part:x}"));
        for marker in world.store.marks(MarkerKind::Job, &index).await.unwrap() {
            world.store.unmark(MarkerKind::Job, &index, &marker.key).await.unwrap();
        }
    }
    assert_eq!(Reader::new(&world).names().await, ["a"]);
}

#[tokio::test]
async fn a_retired_job_stays_out_until_an_older_version_runs_it() {
    let world = World::bookmarked().await;
    world.clock.advance(MINUTE);
    assert!(list::retire(&world.client, &world.config, &name("a")).await.unwrap());
    assert!(Reader::new(&world).names().await.is_empty());
    assert_eq!(Reader::new(&world).rows().await, 9);
    world.clock.advance(MINUTE);
    world.old_job("a").await;
    assert_eq!(Reader::new(&world).names().await, ["a"]);
}
