//! For an idempotent call, the row is the truth, and a marker that names a row is only a hint.

use std::sync::Arc;
use std::time::Duration;

use leasehold::sim::{InjectedFault, Sim};
use leasehold::{Code, Error, Idempotent, JobOutcome, JobRun, Lease, Leasehold, Op, bindings};

use super::super::{DAY, HOUR, World};
use super::{Shop, lose_markers};
use crate::support::ledger::client_with_ledger_faults;
use crate::support::simulated::timed;
use crate::support::warnings::Warnings;
use crate::support::{FAILURES, secs};

/// Books a payment, whose result is `receipt`.
async fn pay(call: &Idempotent, shop: &mut Shop, receipt: u32) -> leasehold::Result<u32> {
    call.run_in(shop, async |_, shop| shop.book().map(|_| receipt)).await.map(Result::unwrap)
}

/// Returns the result in the key's marker, as a client without `db` gets it.
async fn marked(call: &Idempotent) -> u32 {
    call.run(async |_| Err(())).await.unwrap().unwrap()
}

#[tokio::test]
async fn work_that_a_restore_has_lost_is_booked_once_and_replaces_the_marker() {
    let world = World::new();
    let warnings = Warnings::collect();
    let call = world.client.idempotent("pay:1");
    assert_eq!(pay(&call, &mut Shop::new(), 1).await.unwrap(), 1);
    let mut restored = Shop::new();
    assert_eq!(pay(&call, &mut restored, 2).await.unwrap(), 2);
    assert_eq!(pay(&call, &mut restored, 3).await.unwrap(), 2);
    assert_eq!(restored.payments(), 1);
    assert_eq!(marked(&call).await, 2);
    assert_eq!(warnings.take(), [""; 0]);

    restored.connection.execute_batch("UPDATE leasehold_done SET expires_ms = 1").unwrap();
    assert_eq!(pay(&call, &mut restored, 4).await.unwrap(), 4, "an expired row is missing");
}

#[tokio::test]
async fn each_tenant_books_its_own_and_its_row_decides_the_fingerprint() {
    let world = World::new();
    let mut tenants = [(Shop::new(), 1), (Shop::new(), 2)];
    let call = |amount: u32| world.client.idempotent("pay:1").fingerprint(amount.to_string());
    for _ in 0..2 {
        for (shop, amount) in &mut tenants {
            assert_eq!(pay(&call(*amount), shop, *amount).await.unwrap(), *amount);
            assert_eq!(shop.payments(), 1);
        }
    }
    assert_eq!(pay(&call(2), &mut tenants[0].0, 2).await.unwrap_err().code(), Code::FINGERPRINT);
}

#[tokio::test]
async fn marker_of_work_without_db_is_replayed_without_a_statement() {
    let world = World::new();
    let mut shop = Shop::new();
    let call = world.client.idempotent("pay:1");
    call.run(async |_| Ok::<_, ()>(1)).await.unwrap().unwrap();
    assert_eq!(pay(&call, &mut shop, 2).await.unwrap(), 1);
    assert!(shop.statements.is_empty(), "{:?}", shop.statements);
    assert!(call.forget_in(&mut shop).await.unwrap().unwrap());
    assert_eq!(pay(&call, &mut shop, 3).await.unwrap(), 3);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn first_call_reads_nothing_early_and_a_repeat_only_reads() {
    let (store, client) = client_with_ledger_faults();
    let requests = || [Op::Claim, Op::Ledger, Op::Release].map(|op| store.requests(op));
    let since = |before: [usize; 3]| -> [usize; 3] { std::array::from_fn(|op| requests()[op] - before[op]) };
    client.idempotent("warm-up").run(async |_| Ok::<_, ()>(0)).await.unwrap().unwrap();
    let before = requests();
    client.idempotent("plain").run(async |_| Ok::<_, ()>(0)).await.unwrap().unwrap();
    let without_db = since(before);

    let mut shop = Shop::new();
    let call = client.idempotent("pay:1");
    let before = requests();
    pay(&call, &mut shop, 1).await.unwrap();
    assert_eq!(since(before), without_db);
    assert!(shop.statements[0].starts_with("BEGIN"), "{:?}", shop.statements);

    shop.statements.clear();
    let before = requests();
    assert_eq!(pay(&call, &mut shop, 2).await.unwrap(), 1);
    assert_eq!(since(before), [0, 1, 0]);
    assert!(matches!(&shop.statements[..], [read] if read.starts_with("SELECT")), "{:?}", shop.statements);
}

#[tokio::test]
async fn forget_with_db_reaches_only_that_database() {
    let world = World::new();
    let mut first = Shop::new();
    let mut second = Shop::new();
    let call = world.client.idempotent("pay:1");
    pay(&call, &mut first, 1).await.unwrap();
    pay(&call, &mut second, 2).await.unwrap();
    assert!(!call.forget_in(&mut Shop::new()).await.unwrap().unwrap());
    assert!(call.forget_in(&mut first).await.unwrap().unwrap(), "it needs no marker");
    assert!(!call.forget_in(&mut first).await.unwrap().unwrap());
    assert_eq!(pay(&call, &mut second, 3).await.unwrap(), 2);
    assert_eq!(pay(&call, &mut first, 4).await.unwrap(), 4);
    assert_eq!(pay(&call, &mut first, 5).await.unwrap(), 4);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn forget_that_fails_at_the_store_leaves_the_key_done() {
    let (store, client) = client_with_ledger_faults();
    let mut shop = Shop::new();
    let call = client.idempotent("pay:1");
    pay(&call, &mut shop, 1).await.unwrap();
    store.always(Op::Ledger, InjectedFault::Refused);
    assert!(matches!(call.forget_in(&mut shop).await, Err(Error::Store(_))));
    store.heal();
    assert_eq!(pay(&call, &mut shop, 2).await.unwrap(), 1);
}

#[tokio::test]
async fn forgotten_row_is_not_replayed_under_the_marker_of_another() {
    let world = World::new();
    let mut first = Shop::new();
    let call = world.client.idempotent("pay:1");
    pay(&call, &mut first, 1).await.unwrap();
    assert!(call.forget().await.unwrap());
    pay(&call, &mut Shop::new(), 2).await.unwrap();
    assert_eq!(pay(&call, &mut first, 3).await.unwrap(), 3);
}

#[tokio::test]
async fn busy_key_replays_a_finished_row_at_once_unless_that_was_forgotten() {
    let world = World::new();
    let mut shop = Shop::new();
    let call = world.client.idempotent("pay:1");
    pay(&call, &mut shop, 1).await.unwrap();
    lose_markers(&world, "pay:1").await;
    // The clock is frozen, so no wait for this holder would end.
    let holder = world.other_client().lock("pay:1").acquire().await.unwrap();
    assert_eq!(pay(&call, &mut shop, 2).await.unwrap(), 1);
    let hurried = call.clone().wait(Duration::ZERO);
    assert_eq!(pay(&hurried, &mut shop, 2).await.unwrap(), 1);
    holder.release().await.unwrap();

    pay(&call, &mut shop, 2).await.unwrap();
    assert!(call.forget().await.unwrap());
    let _holder = world.other_client().lock("pay:1").acquire().await.unwrap();
    assert!(matches!(pay(&hurried, &mut shop, 3).await, Err(Error::Busy(_))));
}

#[tokio::test]
async fn duplicate_waits_without_a_connection_and_only_for_its_wait() {
    let sim = Sim::new();
    let mut shop = Shop::new();
    let is_borrowed = Arc::clone(&shop.is_borrowed);
    let holder = sim.host("other").lock("pay:1").acquire().await.unwrap();
    let call = sim.client().idempotent("pay:1").wait(secs(20));
    let (refused, took) = timed(&sim, pay(&call, &mut shop, 1)).await;
    assert!(matches!(&refused, Err(Error::Busy(busy)) if busy.holder.is_some()), "{refused:?}");
    assert!((secs(20)..secs(21)).contains(&took), "{took:?}");

    let release = async {
        sim.sleep(secs(5)).await;
        assert!(!*is_borrowed.lock().unwrap());
        holder.release().await.unwrap();
    };
    let (paid, ()) = sim.until(async { tokio::join!(pay(&call, &mut shop, 2), release) }).await;
    assert_eq!(paid.unwrap(), 2);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn store_that_is_down_replays_a_finished_row_and_otherwise_fails_closed() {
    for fault in FAILURES {
        let (store, client) = client_with_ledger_faults();
        let mut shop = Shop::new();
        pay(&client.idempotent("pay:1"), &mut shop, 1).await.unwrap();
        store.always(Op::Ledger, fault);
        store.always(Op::Claim, fault);
        assert_eq!(pay(&client.idempotent("pay:1"), &mut shop, 2).await.unwrap(), 1);
        let unpaid = pay(&client.idempotent("pay:2"), &mut shop, 3).await;
        assert!(matches!(unpaid, Err(Error::Store(_))), "{unpaid:?}");
        assert_eq!(shop.payments(), 1);
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn first_call_outlasts_an_outage_of_its_claim() {
    let (store, client) = client_with_ledger_faults();
    store.always(Op::Claim, InjectedFault::Refused);
    let heal = async {
        tokio::time::sleep(secs(40)).await;
        store.heal();
    };
    let call = client.idempotent("pay:1");
    let mut shop = Shop::new();
    assert_eq!(tokio::join!(pay(&call, &mut shop, 1), heal).0.unwrap(), 1);
}

#[tokio::test]
async fn hosts_that_share_only_the_database_agree() {
    let mut shop = Shop::new();
    let [first, second] = [(); 2].map(|()| Leasehold::memory().idempotent("pay:1"));
    assert_eq!(pay(&first, &mut shop, 1).await.unwrap(), 1);
    assert_eq!(pay(&second, &mut shop, 2).await.unwrap(), 1);
    assert!(first.forget_in(&mut shop).await.unwrap().unwrap());
    assert_eq!(pay(&second, &mut shop, 3).await.unwrap(), 3);
    assert_eq!(pay(&first, &mut shop, 4).await.unwrap(), 3);
    assert_eq!(shop.payments(), 2);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn committed_work_returns_promptly_from_a_dead_store_and_is_marked_later() {
    for fault in [InjectedFault::Refused, InjectedFault::Silent] {
        let (store, client) = client_with_ledger_faults();
        let mut shop = Shop::new();
        let book = |shop: &mut Shop| {
            for op in [Op::Ledger, Op::Renew, Op::Release] {
                store.always(op, fault);
            }
            shop.book()
        };
        let job = client.job("report").period("daily");
        let started = client.clock().now();
        let ran = job.run_in(&mut shop, async |_: &JobRun, shop: &mut Shop| book(shop)).await;
        assert!(matches!(ran, Ok(JobOutcome::Ran(Ok(1)))), "{ran:?}");
        let took = client.clock().now().since(started);
        assert!(took < secs(4), "{took:?}");
        store.heal();
        tokio::time::sleep(secs(20)).await;
        assert_eq!(super::super::succeed(&job).await, "done");

        let call = client.idempotent("pay:1");
        let started = client.clock().now();
        let paid = call.run_in(&mut shop, async |_: &Lease, shop: &mut Shop| book(shop)).await;
        assert_eq!(paid.unwrap().unwrap(), 2);
        let took = client.clock().now().since(started);
        assert!(took < secs(4), "{took:?}");
        store.heal();
        tokio::time::sleep(secs(20)).await;
        assert_eq!(marked(&call).await, 2);
    }
}

#[tokio::test]
async fn work_that_commits_by_itself_is_reported_whether_it_fails_or_not() {
    let world = World::new();
    let warnings = Warnings::collect();
    let mut shop = Shop::new();
    let call = world.client.idempotent("pay:1");
    let commit = |shop: &mut Shop| shop.book().and(shop.connection.execute_batch("COMMIT; BEGIN"));
    let fail =
        async |_: &Lease, shop: &mut Shop| commit(shop).and(Err::<(), _>(rusqlite::Error::InvalidQuery));
    call.run_in(&mut shop, fail).await.unwrap().unwrap_err();
    let logged = warnings.take();
    assert!(matches!(&logged[..], [line] if line.starts_with("ERROR the work has ended its")), "{logged:?}");

    call.run_in(&mut shop, async |_, shop| commit(shop)).await.unwrap().unwrap();
    let logged = warnings.take();
    assert_eq!(logged.len(), 2, "{logged:?}");
    assert!(logged[0].starts_with("WARN an earlier run committed in the middle"), "{logged:?}");
    assert!(logged[1].starts_with("ERROR the work has committed by itself"), "{logged:?}");
}

/// Lets time pass for the lock store and for the database.
pub(super) fn pass(world: &World, shop: &Shop, time: Duration) {
    world.clock.advance(time);
    let age_rows = format!("UPDATE leasehold_done SET expires_ms = expires_ms - {}", time.as_millis());
    shop.connection.execute_batch(&age_rows).unwrap();
}

#[tokio::test]
async fn row_of_a_call_outlasts_each_of_its_markers() {
    let world = World::new();
    let shop = &mut Shop::new();
    let plain = world.client.idempotent("pay:1");
    let forever = plain.clone().remember_forever();
    // The later calls restore the marker from the row.
    for (call, receipt) in [(&plain, 1), (&forever, 2), (&plain, 3)] {
        assert_eq!(pay(call, shop, receipt).await.unwrap(), 1);
        assert_eq!(marked(&plain).await, 1);
        pass(&world, shop, 25 * HOUR);
        assert!(!call.forget().await.unwrap(), "the marker has expired");
        pass(&world, shop, 3650 * DAY);
    }
    assert!(forever.forget_in(shop).await.unwrap().unwrap());
    assert_eq!(pay(&forever, shop, 4).await.unwrap(), 4);
}

#[tokio::test]
async fn forget_of_a_call_lasts_as_long_as_its_row() {
    for is_restored in [false, true] {
        let world = World::new();
        let shop = &mut Shop::new();
        let call = world.client.idempotent("pay:1");
        pay(&call, shop, 1).await.unwrap();
        if is_restored {
            pass(&world, shop, 2 * DAY);
            pay(&call, shop, 1).await.unwrap();
        }
        assert!(call.forget().await.unwrap());
        pass(&world, shop, 3650 * DAY);
        assert_eq!(pay(&call, shop, 2).await.unwrap(), 2);
        assert_eq!(pay(&call, shop, 3).await.unwrap(), 2);
    }
}

#[tokio::test]
async fn remember_and_once_keep_limit_the_row_of_a_key() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "[[lock]]\nmatch = 'ruled:*'\nonce_keep = '1h'").unwrap();
    let variables = [("LEASEHOLD_CONFIG", file.path().to_str().unwrap()), ("LEASEHOLD_STORE", "memory:")];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let builder = bindings::with_variables(Leasehold::builder(), variables.into());
    let client = bindings::connect_configured(builder, None, None).await.unwrap();
    let shop = &mut Shop::new();
    let forever = client.idempotent("ruled:forever").remember_forever();
    for call in [client.idempotent("call").remember(HOUR), client.idempotent("ruled:call"), forever] {
        pay(&call, shop, 1).await.unwrap();
    }
    for job in [client.job("job").key("v2").remember(HOUR), client.job("ruled:job").key("v2")] {
        super::run(&job, shop).await;
    }
    shop.connection.execute_batch("UPDATE leasehold_done SET expires_ms = expires_ms - 3600001").unwrap();
    assert_eq!(leasehold::db::sweep(shop).await.unwrap().unwrap(), 4);
    let left: String =
        shop.connection.query_row("SELECT name FROM leasehold_done", [], |row| row.get(0)).unwrap();
    assert_eq!(left, "ruled:forever");
}

#[tokio::test]
async fn forever_is_refused_without_db() {
    let call = Leasehold::memory().idempotent("pay:1").remember_forever();
    let error = call.run(async |_| Ok::<_, ()>(1)).await.unwrap_err();
    assert!(error.to_string().contains("only with db"), "{error}");
    assert_eq!(call.remember(DAY).run(async |_| Ok::<_, ()>(2)).await.unwrap(), Ok(2));
}
