//! The number of commands per lock operation, as counted by the server. The performance figures depend on
//! these.

use std::collections::BTreeMap;
use std::sync::Arc;

use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{
    Claim, ClaimKind, Clock, QueuePolicy, Release, ReleaseMode, Renew, Renewal, State, Store,
};
use leasehold_redis::RedisStore;
use leasehold_testbed::servers::patient;

use crate::support::claims::{claim, fresh, fresh_grants, settle};
use crate::support::server::{Server, skip_reason};

/// Counts the commands executed since the last reading, whether sent by clients or called by scripts.
struct Counts {
    connection: redis::Connection,
    before: BTreeMap<String, u64>,
}

impl Counts {
    fn new(server: &Server) -> Self {
        let mut counts = Self { connection: server.connect(), before: BTreeMap::new() };
        counts.since();
        counts
    }

    fn since(&mut self) -> BTreeMap<String, u64> {
        let text: String = redis::cmd("INFO").arg("commandstats").query(&mut self.connection).unwrap();
        let counts = text.lines().filter_map(|line| {
            let (name, rest) = line.strip_prefix("cmdstat_")?.split_once(":calls=")?;
            Some((name.to_owned(), rest.split_once(',')?.0.parse::<u64>().ok()?))
        });
        let now: BTreeMap<String, u64> = counts.collect();
        let since =
            now.iter().map(|(name, calls)| (name.clone(), calls - self.before.get(name).unwrap_or(&0)));
        let since = since.filter(|(name, calls)| *calls > 0 && name != "info" && name != "ping").collect();
        self.before = now;
        since
    }
}

/// Returns the number of script calls. All other commands run inside those scripts.
fn scripts(counts: &BTreeMap<String, u64>) -> u64 {
    ["eval", "evalsha"].iter().filter_map(|name| counts.get(*name)).sum()
}

fn total(counts: &BTreeMap<String, u64>) -> u64 {
    counts.values().sum()
}

/// Starts a server and clients that have made each request once, so that one-time setup is not counted.
async fn warm(clients: usize) -> Option<(Server, Vec<Arc<RedisStore>>)> {
    if let Some(reason) = skip_reason() {
        leasehold_testbed::servers::skip(reason);
        return None;
    }
    let server = Server::with_clock(&[]).map_err(leasehold_testbed::servers::skip).ok()?;
    // Freeze the clock so that no waiter counts as long-waiting.
    let clock = Clock::frozen();
    let open = || {
        Arc::new(
            RedisStore::open_with(&patient(&server.url()).parse().unwrap(), clock.clone(), PROCESS_VARIABLES)
                .unwrap(),
        )
    };
    let stores: Vec<_> = (0..clients).map(|_| open()).collect();
    for store in &stores {
        let holder = claim("warm", QueuePolicy::Any);
        let waiter = claim("warm", QueuePolicy::Fifo);
        store.claim(&holder, ClaimKind::Ordinary).await.unwrap();
        store.claim(&waiter, ClaimKind::Ordinary).await.unwrap();
        store.renew(&[renewal(&holder)]).await.pop().unwrap().unwrap();
        for claim in [&waiter, &holder] {
            store.release(&claim.name, claim.id, ReleaseMode::Open).await.unwrap();
        }
    }
    Some((server, stores))
}

fn renewal(claim: &Claim) -> Renew {
    Renew::first(claim, leasehold_core::Token::new(1).unwrap())
}

#[tokio::test]
async fn uncontended_lock_costs_two_scripts() {
    let Some((server, stores)) = warm(1).await else { return };
    let mut counts = Counts::new(&server);
    for at in 0..100 {
        let claim = claim(&format!("free:{at}"), QueuePolicy::Any);
        let state = stores[0].claim(&claim, ClaimKind::Ordinary).await.unwrap().state;
        assert!(matches!(state, State::Granted(_)));
    }
    let acquired = counts.since();
    assert_eq!((scripts(&acquired), total(&acquired)), (100, 600), "{acquired:?}");
    assert_eq!(acquired.get("publish"), None);

    let held = claim("held", QueuePolicy::Any);
    stores[0].claim(&held, ClaimKind::Ordinary).await.unwrap();
    counts.since();
    stores[0].claim(&claim("held", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap();
    let tried = counts.since();
    assert_eq!((scripts(&tried), total(&tried)), (1, 5), "{tried:?}");
    assert_eq!(stores[0].release(&held.name, held.id, ReleaseMode::Open).await.unwrap(), Release::Released);
    let released = counts.since();
    assert_eq!((scripts(&released), total(&released)), (1, 5), "{released:?}");
    assert_eq!(released.get("publish"), None, "no waiter, so no notification");
    println!("acquire {acquired:?} for 100, try {tried:?}, release {released:?}");
}

#[tokio::test]
async fn renewals_are_native_where_the_server_can_compare() {
    let Some((server, stores)) = warm(1).await else { return };
    let run = |args: &[&str]| redis::cmd(args[0]).arg(&args[1..]).exec(&mut server.connect());
    let has_ifeq = run(&["SET", "absent", "a", "IFEQ", "b"]).is_ok();
    let claims: Vec<Claim> = (0..20).map(|at| claim(&format!("native:{at}"), QueuePolicy::Any)).collect();
    let tokens = fresh_grants(&*stores[0], &claims).await;
    let renews =
        claims.iter().zip(tokens).map(|(claim, token)| Renew { renewals: 1, ..Renew::first(claim, token) });
    let mut batch = renews.collect::<Vec<_>>();
    let mut counts = Counts::new(&server);
    let mut renew = async |batch: &[Renew]| {
        let results = stores[0].renew(batch).await.into_iter().map(Result::unwrap).enumerate();
        let lost: Vec<usize> =
            results.filter(|(_, renewal)| *renewal == Renewal::Lost).map(|(at, _)| at).collect();
        (lost, scripts(&counts.since()))
    };
    run(&["PEXPIRE", "lock:native:0", "900000"]).unwrap();
    assert_eq!(renew(&batch).await, (vec![], u64::from(!has_ifeq)));
    let left: u128 = redis::cmd("PTTL").arg("lock:native:0").query(&mut server.connect()).unwrap();
    assert!(left > 0 && left < claims[0].ttl.as_millis(), "{left}");

    // A value other than the expected one is not a loss, and a missing key is not created.
    batch[3].tenure.token = batch[3].tenure.token.after(1).unwrap();
    run(&["DEL", "lock:native:5"]).unwrap();
    assert_eq!(renew(&batch).await, (vec![5], 1));
    run(&["CONFIG", "SET", "maxmemory", "1"]).unwrap();
    assert_eq!(renew(&batch).await, (vec![5], 1));
}

#[tokio::test]
async fn hundred_renewals_share_one_script() {
    let Some((server, stores)) = warm(1).await else { return };
    let claims: Vec<Claim> = (0..250).map(|at| claim(&format!("renewed:{at}"), QueuePolicy::Any)).collect();
    for claim in &claims {
        stores[0].claim(claim, ClaimKind::Ordinary).await.unwrap();
    }
    // These renewals carry the wrong tokens, so a server with native renewals gets only one try.
    stores[0]
        .renew(&claims.iter().map(|claim| Renew { renewals: 1, ..renewal(claim) }).collect::<Vec<_>>())
        .await;
    let mut counts = Counts::new(&server);
    let mut counted = Vec::new();
    for renewals in 0..5 {
        let batch: Vec<Renew> = claims.iter().map(|claim| Renew { renewals, ..renewal(claim) }).collect();
        stores[0].renew(&batch).await;
        let renewed = counts.since();
        assert_eq!(scripts(&renewed), 3, "{renewed:?}");
        counted.push(total(&renewed));
    }
    // Each script reads the time and all values. The second command per lease extends its tombstone.
    assert_eq!(counted, [2, 1, 1, 1, 2].map(|per_lease| 3 * 3 + per_lease * 250));
}

#[tokio::test]
async fn fresh_locks_share_two_scripts_and_leave_no_keys() {
    let Some((server, stores)) = warm(1).await else { return };
    let store = &*stores[0];
    let mut counts = Counts::new(&server);
    let keys = || redis::cmd("DBSIZE").query::<u64>(&mut server.connect()).unwrap();
    // The first round loads the scripts.
    for (locks, is_counted) in [(2, false), (1, true), (28, true)] {
        let claims: Vec<Claim> =
            (0..locks).map(|at| claim(&format!("busy:{at}"), QueuePolicy::Any)).collect();
        let before = keys();
        counts.since();
        fresh_grants(store, &claims).await;
        settle(store, &claims).await;
        let counted = counts.since();
        // Six commands are shared. The others are one `SET` per lock, or one `MSETEX` where the server has it.
        let writes = if counted.contains_key("msetex") { 1 } else { locks };
        assert!(!is_counted || (scripts(&counted), total(&counted)) == (2, 2 + 6 + writes), "{counted:?}");
        assert!(keys() <= before, "a tombstone was left");
    }
}

#[tokio::test]
async fn contended_fresh_claim_costs_one_script() {
    let Some((server, stores)) = warm(1).await else { return };
    let store = &*stores[0];
    let mut counts = Counts::new(&server);
    let tries = || ["a", "b"].map(|name| claim(name, QueuePolicy::Now));
    fresh_grants(store, &tries()).await;
    let mut counted = Vec::new();
    // Only the first batch is sent in vain.
    for claims in [&tries()[..], &tries(), &[claim("a", QueuePolicy::Any)]] {
        counts.since();
        let states = fresh(store, claims).await;
        assert!(states.iter().all(|state| matches!(state, Ok(State::Waiting { .. }))), "{states:?}");
        counted.push(scripts(&counts.since()));
    }
    assert_eq!(counted, [3, 2, 1]);
}

/// Passes one lock through a queue of `waiters` clients.
async fn handoffs(waiters: usize) {
    let Some((server, stores)) = warm(waiters).await else { return };
    // Stop the server's clock, so that no queue entry expires.
    server.set_time(Clock::system().wall_micros());
    let claims: Vec<Claim> = (0..waiters).map(|_| claim("contended", QueuePolicy::Fifo)).collect();
    let mut cursors = Vec::new();
    for (store, claim) in stores.iter().zip(&claims) {
        cursors.push(store.claim(claim, ClaimKind::Ordinary).await.unwrap().cursor);
    }
    let mut counts = Counts::new(&server);
    for at in 0..waiters - 1 {
        let claim = &claims[at];
        assert_eq!(
            stores[at].release(&claim.name, claim.id, ReleaseMode::Open).await.unwrap(),
            Release::Released
        );
        let next = &claims[at + 1];
        stores[at + 1].changed(&next.name, &cursors[at + 1]).await.unwrap();
        let state = stores[at + 1].claim(next, ClaimKind::Woken).await.unwrap().state;
        assert!(matches!(state, State::Granted(grant) if grant.ttl == next.ttl), "{state:?}");
    }
    let counted = counts.since();
    let handoffs_done = u64::try_from(waiters - 1).unwrap();
    assert_eq!(scripts(&counted), 2 * handoffs_done, "{counted:?}");
    assert_eq!(counted.get("publish"), Some(&handoffs_done), "one notification per handoff");
    println!(
        "{handoffs_done} handoffs with {waiters} waiters: {counted:?}, {} each",
        total(&counted) / handoffs_done
    );
}

#[tokio::test]
async fn handoff_costs_two_scripts_with_one_waiter() {
    handoffs(2).await;
}

#[tokio::test]
async fn handoff_costs_two_scripts_with_16_waiters() {
    handoffs(16).await;
}

#[tokio::test]
async fn handoff_costs_two_scripts_with_128_waiters() {
    handoffs(128).await;
}

/// Returns a counter from `INFO stats`.
fn stat(server: &Server, name: &str) -> u64 {
    let text: String = redis::cmd("INFO").arg("stats").query(&mut server.connect()).unwrap();
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')?.parse().ok()).unwrap()
}

/// Starts a server, runs `script` on it, and opens a store whose clock stands still.
fn filled(script: &str) -> Option<(Server, RedisStore)> {
    if let Some(reason) = skip_reason() {
        leasehold_testbed::servers::skip(reason);
        return None;
    }
    let server = Server::start(&[]).unwrap();
    redis::cmd("EVAL").arg(script).arg(0).exec(&mut server.connect()).unwrap();
    let url = format!("{}?timeout=30s", server.url()).parse().unwrap();
    Some((server, RedisStore::open_with(&url, Clock::frozen(), PROCESS_VARIABLES).unwrap()))
}

#[tokio::test]
async fn listing_scans_once_for_all_pages() {
    let fill = "for at = 1, 2500 do redis.call('SET', 'lock:' .. at, 'x') end";
    let Some((server, store)) = filled(fill) else { return };
    let mut counts = Counts::new(&server);
    let mut names = Vec::new();
    for expected in [1000, 1000, 500, 0] {
        let page = store.list("", names.last()).await.unwrap();
        assert_eq!(page.len(), expected);
        names.extend(page);
    }
    assert!(names.is_sorted_by(|a, b| a < b));
    // One call covers a database of this size.
    assert_eq!(counts.since().get("scan"), Some(&1));

    // Neither a new listing nor a page out of turn uses an earlier scan.
    store.list("", None).await.unwrap();
    redis::cmd("DEL").arg("lock:1").exec(&mut server.connect()).unwrap();
    assert_eq!(store.list("", None).await.unwrap(), names[1..1001]);
    assert_eq!(store.list("", Some(&names[4])).await.unwrap(), names[5..1005]);
}

#[tokio::test]
async fn listing_pipelines_its_inspections() {
    let fill = "for at = 1, 2000 do redis.call('HSET', 'lh:{lock:' .. at .. '}:i', 'stale', '') end";
    let Some((server, store)) = filled(fill) else { return };
    let before = stat(&server, "total_reads_processed");
    assert!(store.list("", None).await.unwrap().is_empty());
    let reads = stat(&server, "total_reads_processed") - before;
    assert!(reads <= 200, "the server read from its sockets {reads} times");
}

#[tokio::test]
async fn large_foreign_value_stays_on_the_server() {
    let fill = "redis.call('SETRANGE', 'lock:a', 4000000, 'x') \
                redis.call('SET', 'lock:b', string.rep('|', 4000000))";
    let Some((server, store)) = filled(fill) else { return };
    for name in ["a", "b"] {
        let claim = claim(name, QueuePolicy::Now);
        assert!(matches!(
            store.claim(&claim, ClaimKind::Ordinary).await.unwrap().state,
            State::Waiting { .. }
        ));
        assert_eq!(store.inspect(&claim.name).await.unwrap().holders.len(), 1);
    }
    let sent = stat(&server, "total_net_output_bytes");
    assert!(sent < 100_000, "the server sent {sent} bytes");
}
