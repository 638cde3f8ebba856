//! Pins the thread safety of every public type and future, so that none loses it unnoticed.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::Duration;

use leasehold::sim::{FaultStore, InjectedFault, Sim};
use leasehold::{
    Baseline, Builder, DeadlockedWaiter, Election, Event, FailOpenLock, FailOpenRun, FallbackLease,
    FallbackLock, HandOver, Held, LeaderWatch, Lease, LeasePair, LeaseSet, LeaseState, LeaseTicket,
    Leasehold, Ledger, Lock, LockAll, LockPair, Outcome, Period, Remembered, Result, RwLock, Scope, Setup,
    Term, Token, Zone, blocking, config,
};

fn thread_safe<T: Send + Sync + Unpin + 'static>() {}
fn send<T: Send>(future: T) -> T {
    future
}

/// Types that need no pin, and why.
const EXEMPT: &[(&str, &str)] = &[
    ("Observer", "a trait that requires `Send`"),
    ("AsyncLedger", "a trait that requires `Send`"),
    ("AfterTerm", "a trait for a closure's result, which stays on its thread"),
];

/// Checks the store types that the store crates export.
#[test]
fn stores_are_send_and_sync() {
    #[cfg(feature = "etcd")]
    thread_safe::<leasehold_etcd::EtcdStore>();
    #[cfg(feature = "redis")]
    thread_safe::<leasehold_redis::RedisStore>();
    #[cfg(feature = "sqlite")]
    thread_safe::<leasehold_sqlite::SqliteStore>();
    #[cfg(feature = "mysql")]
    thread_safe::<leasehold_mysql::MySqlStore>();
    #[cfg(feature = "postgres")]
    thread_safe::<leasehold_postgres::PostgresStore>();
    #[cfg(feature = "zookeeper")]
    thread_safe::<leasehold_zookeeper::ZooKeeperStore>();
}

#[test]
fn types_are_send_and_sync() {
    thread_safe::<FallbackLease>();
    thread_safe::<FallbackLock>();
    thread_safe::<Baseline>();
    thread_safe::<leasehold::Pruned>();
    thread_safe::<LockPair>();
    thread_safe::<Builder>();
    thread_safe::<Election>();
    thread_safe::<Event>();
    thread_safe::<HandOver>();
    thread_safe::<Held>();
    thread_safe::<LeaderWatch>();
    thread_safe::<Lease>();
    thread_safe::<LeasePair>();
    thread_safe::<LeaseSet>();
    thread_safe::<LeaseState>();
    thread_safe::<LeaseTicket>();
    thread_safe::<Leasehold>();
    thread_safe::<Lock>();
    thread_safe::<LockAll>();
    thread_safe::<leasehold::Idempotent>();
    thread_safe::<leasehold::Job>();
    thread_safe::<leasehold::StopHandle>();
    thread_safe::<leasehold::JobOutcome<u8, u8>>();
    thread_safe::<leasehold::JobRun>();
    thread_safe::<leasehold::Skip>();
    thread_safe::<FailOpenLock>();
    thread_safe::<FailOpenRun>();
    thread_safe::<Outcome<u8>>();
    thread_safe::<Period>();
    thread_safe::<Remembered>();
    thread_safe::<RwLock>();
    thread_safe::<Scope>();
    thread_safe::<Setup>();
    thread_safe::<DeadlockedWaiter>();
    thread_safe::<Term>();
    thread_safe::<Zone>();
    thread_safe::<config::Config>();
    thread_safe::<Sim>();
    thread_safe::<FaultStore>();
    thread_safe::<InjectedFault>();
    thread_safe::<leasehold::Error>();
    thread_safe::<leasehold::Busy>();
    thread_safe::<leasehold::Lost>();
    #[cfg(feature = "metrics")]
    thread_safe::<leasehold::Metrics>();
}

#[test]
fn blocking_types_are_send_and_sync() {
    thread_safe::<blocking::FallbackLease>();
    thread_safe::<blocking::FallbackLock>();
    thread_safe::<blocking::LockPair>();
    thread_safe::<blocking::Builder>();
    thread_safe::<blocking::Election>();
    thread_safe::<blocking::HandOver>();
    thread_safe::<blocking::Held>();
    thread_safe::<blocking::LeaderWatch>();
    thread_safe::<blocking::Lease>();
    thread_safe::<blocking::LeasePair>();
    thread_safe::<blocking::LeaseSet>();
    thread_safe::<blocking::Leasehold>();
    thread_safe::<blocking::Lock>();
    thread_safe::<blocking::LockAll>();
    thread_safe::<blocking::Job>();
    thread_safe::<blocking::JobRun>();
    thread_safe::<blocking::Idempotent>();
    thread_safe::<blocking::FailOpenLock>();
    thread_safe::<blocking::RwLock>();
    thread_safe::<blocking::Scope>();
    thread_safe::<blocking::Term>();
}

fn work(ledger: &dyn Ledger) -> futures_util::future::BoxFuture<'_, Result<()>> {
    Box::pin(async move { ledger.records(None, leasehold::RecordId(0), 1).await.map(drop) })
}

/// Creates every future, checks that it is `Send`, and drops it unpolled.
#[test]
fn futures_are_send() {
    let second = Duration::from_secs(1);
    let client = Leasehold::memory();
    let token = Token::new(1).unwrap();
    drop(send(Leasehold::connect("memory:")));
    drop(send(Leasehold::from_env()));
    drop(send(Builder::default().connect("memory:")));
    drop(send(Builder::default().open("memory:".parse().unwrap())));
    drop(send(client.inspect("x")));
    drop(send(client.inspect_many(&["a"])));
    drop(send(client.list("")));
    drop(send(client.prune(true, |_| ())));
    drop(send(client.reset()));
    drop(send(client.checkup(Duration::from_secs(30))));
    drop(send(client.baseline("x", 1, Duration::ZERO)));
    drop(send(client.with_ledger(work)));
    drop(send(client.read_ledger(work)));
    drop(send(client.find("x", token)));
    drop(send(client.break_lease("x", token)));
    drop(send(client.break_lease_now("x", token)));
    drop(send(client.break_lease_with_cooldown("x", token, Duration::ZERO, "")));
    drop(send(leasehold::bindings::remove_expired(&client, "x", token)));
    drop(send(leasehold::bindings::break_lease(
        &client,
        "x",
        token,
        leasehold::bindings::Opening::WhenStopped,
        "",
        client.owner(),
    )));
    let cooldown =
        leasehold::Cooldown { left: second, by: client.owner().clone(), note: leasehold::Note::NONE };
    drop(send(leasehold::bindings::break_cooldown(&client, "x", cooldown, "", client.owner())));
    drop(send(leasehold::bindings::open_after_break(&client, "x", token, "", client.owner())));
    drop(send(leasehold::bindings::stopping::left_by_break(&client, "x", token)));
    drop(send(leasehold::bindings::stopping::report_stopped(&client, "x", token)));
    drop(send(leasehold::bindings::turns::name(&client, &leasehold::LockName::parse("x").unwrap(), token)));
    drop(send(client.end_cooldown("x", client.owner())));
    drop(send(client.liveness_fd()));
    drop(send(client.clone().close_within(second)));
    drop(send(client.clone().close()));

    let lock = client.lock("x");
    drop(send(lock.acquire()));
    drop(send(lock.acquire_within(second)));
    drop(send(lock.try_acquire()));
    drop(send(lock.attempt()));
    drop(send(lock.run(async |lease| lease.check().is_ok())));
    drop(send(lock.run_within(second, async |lease| lease.ensure(Duration::ZERO).await)));
    drop(send(lock.try_run(async |lease| lease.lost().await)));

    let lease = smol::block_on(lock.acquire()).unwrap();
    drop(send(lease.ensure(second)));
    drop(send(lease.lost()));
    drop(send(lease.endangered()));
    drop(send(lease.changed()));
    drop(send(lease.ticket()));
    drop(send(client.resume(smol::block_on(lease.ticket()).unwrap())));
    drop(send(lease.release_with_cooldown(second, "")));
    drop(send(smol::block_on(client.lock("y").acquire()).unwrap().release()));

    let mut lease = smol::block_on(client.lock("z").acquire()).unwrap();
    drop(send(lease.upgrade()));
    drop(send(lease.upgrade_within(second)));
    drop(send(lease.try_upgrade()));
    drop(send(lease.downgrade()));
    let transfer = smol::block_on(lease.hand_over()).unwrap();
    drop(send(client.take_over(transfer.ticket().clone())));
    drop(send(transfer.taken()));
    drop(send(smol::block_on(client.lock("z").acquire()).unwrap().hand_over()));

    let sim = Sim::new();
    let lease = smol::block_on(sim.client().lock("x").acquire()).unwrap();
    drop(send(sim.advance(second)));
    drop(send(sim.until(sim.sleep(second))));
    drop(send(sim.heal(&lease)));
    drop(send(sim.expire(&lease)));
    drop(send(sim.break_lease(&lease)));
    drop(send(sim.fail_over()));
    drop(send(sim.fail_over_losing(second)));
}

#[test]
fn multi_lock_futures_are_send() {
    let second = Duration::from_secs(1);
    let client = Leasehold::memory();
    let all = client.lock_all(["x", "y"]);
    drop(send(all.acquire()));
    drop(send(all.acquire_within(second)));
    drop(send(all.try_acquire()));
    drop(send(all.attempt()));
    drop(send(all.run(async |leases| leases.check().is_ok())));
    drop(send(all.run_within(second, async |leases| leases.ensure(Duration::ZERO).await)));
    drop(send(all.try_run(async |leases| leases.lost().await)));
    let leases = smol::block_on(all.acquire()).unwrap();
    drop(send(leases.ensure(second)));
    drop(send(leases.lost()));
    drop(send(leases.release()));

    let both = client.lock("v").and(client.lock("w"));
    drop(send(both.acquire()));
    drop(send(both.acquire_within(second)));
    drop(send(both.try_acquire()));
    drop(send(both.attempt()));
    drop(send(both.run(async |pair| pair.check().is_ok())));
    drop(send(both.run_within(second, async |pair| pair.ensure(Duration::ZERO).await)));
    drop(send(both.try_run(async |pair| pair.lost().await)));
    let pair = smol::block_on(both.acquire()).unwrap();
    drop(send(pair.ensure(second)));
    drop(send(pair.lost()));
    drop(send(pair.release()));
}

#[test]
fn fail_open_and_fallback_futures_are_send() {
    let second = Duration::from_secs(1);
    let client = Leasehold::memory();
    let open = client.lock("x").fail_open();
    drop(send(open.acquire()));
    drop(send(open.acquire_within(second)));
    drop(send(open.attempt()));
    drop(send(open.run(async |held| held.lease().is_some())));
    drop(send(open.run_within(second, async |held| held.lease().is_some())));
    drop(send(open.try_run(async |held| held.lease().is_some())));
    drop(send(smol::block_on(open.acquire()).unwrap().release()));

    let fallback = client.lock("y").or_else(client.lock("z"));
    drop(send(fallback.acquire()));
    drop(send(fallback.acquire_within(second)));
    drop(send(fallback.attempt()));
    drop(send(fallback.run(async |fallback| fallback.lease().check().is_ok())));
    drop(send(fallback.run_within(second, async |fallback| fallback.lease().check().is_ok())));
    drop(send(fallback.try_run(async |fallback| fallback.lease().lost().await)));
}

#[test]
fn election_and_job_futures_are_send() {
    let client = Leasehold::memory();
    let election = client.election("x");
    drop(send(election.campaign()));
    drop(send(election.lead(|term| async move { ControlFlow::Break(term.ends().await) })));
    let state = std::sync::Arc::new(String::new());
    drop(send(election.lead_with(async move |term| {
        term.until_cancelled().await;
        term.check().map(|_| ControlFlow::Break(state.len()))
    })));
    drop(send(election.watch().changed()));
    let term = smol::block_on(election.campaign()).unwrap();
    drop(send(term.ends()));
    drop(send(term.resign()));

    let job = client.job("j");
    drop(send(job.run(async |run| run.check())));
    drop(send(job.run(async |run| run.lease().ensure(Duration::ZERO).await)));
    let borrowed = String::new();
    drop(send(job.run_retrying(async |run| run.check().map(|_| borrowed.len()))));
    drop(send(job.schedule(async |run| run.check().map(|_| borrowed.len()))));
    drop(send(job.forget()));
    let idempotent = client.idempotent("z");
    drop(send(idempotent.run(async |lease| lease.ensure(Duration::ZERO).await.map(drop))));
    drop(send(idempotent.forget()));
    drop(send(client.scope("me").lock("z").acquire()));
}

/// Runs a lease's whole life cycle in one runtime-independent future.
async fn life_cycle(client: Leasehold) -> Result<Token> {
    let lease = client.lock("x").acquire_within(Duration::from_secs(5)).await?;
    lease.ensure(Duration::from_secs(1)).await?;
    lease.release().await?;
    client.lock("x").run(async |lease| lease.token()).await
}

#[test]
fn futures_can_be_spawned_on_tokio_and_smol() {
    let client = Leasehold::memory();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).build().unwrap();
    let first = runtime.block_on(runtime.spawn(life_cycle(client.clone()))).unwrap().unwrap();
    let second = smol::block_on(smol::spawn(life_cycle(client))).unwrap();
    assert!(second > first);
}

fn sources(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { sources(&path) } else { vec![path] }).collect()
}

/// Compiles only if the marker operations can move between threads.
const _: fn(&Leasehold) = |client| {
    drop(send(leasehold::markers::eviction_warning(client, "marker")));
};

/// Compiles only if the futures of work in a database can move between threads.
const _: fn(&Leasehold, &mut crate::jobs::db::Shop) = |client, shop| {
    drop(send(client.idempotent("a").run_in(shop, async |_, shop| shop.book())));
    drop(send(client.job("a").run_in(shop, async |_, shop| shop.book())));
    drop(send(client.job("a").schedule_in(shop, async |_, shop| shop.book())));
    drop(send(client.lock("a").run_in(Duration::ZERO, shop, async |_, shop| shop.book())));
    drop(send(client.lock_all(["a"]).run_in(Duration::ZERO, shop, async |_, shop| shop.book())));
    drop(send(client.idempotent("a").forget_in(shop)));
    drop(send(leasehold::db::sweep(shop)));
};

/// Returns a file's `pub use` items.
fn exports(text: &str) -> impl Iterator<Item = &str> {
    text.split("pub use ").skip(1).map(|rest| rest.split(';').next().unwrap())
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

#[test]
fn every_public_item_has_a_pin() {
    let here = include_str!("pins.rs");
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut missing = BTreeSet::new();
    let is_public = |path: &PathBuf| !crate::is_for_front_ends(path);
    for path in sources(&src).into_iter().filter(is_public) {
        for line in std::fs::read_to_string(&path).unwrap().lines() {
            if let Some(rest) = line.trim_start().strip_prefix("pub async fn ") {
                let name = words(rest).next().unwrap();
                if !here.contains(&format!(".{name}(")) && !here.contains(&format!("::{name}(")) {
                    missing.insert(name.to_owned());
                }
            }
        }
    }
    let root = std::fs::read_to_string(src.join("lib.rs")).unwrap();
    for export in exports(&root) {
        let types = words(export).filter(|word| word.starts_with(char::is_uppercase));
        // The types re-exported from the core crate are plain values.
        for name in types.filter(|_| !export.starts_with("leasehold_core")) {
            let exempt = EXEMPT.iter().any(|(exempt, _)| *exempt == name);
            let pinned = [name.to_owned(), format!("leasehold::{name}")];
            if !exempt && !pinned.iter().any(|name| here.contains(&format!("thread_safe::<{name}"))) {
                missing.insert(name.to_owned());
            }
        }
    }
    let blocking = std::fs::read_to_string(src.join("blocking.rs")).unwrap();
    for export in exports(&blocking) {
        let types = words(export).filter(|word| word.starts_with(char::is_uppercase));
        let types = types.map(|name| format!("blocking::{name}"));
        missing.extend(types.filter(|name| !here.contains(&format!("thread_safe::<{name}>"))));
    }
    assert!(missing.is_empty(), "pin these here: {missing:?}");
}
