//! Locks, calls and jobs inside work that runs in a database.

use std::cell::Cell;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use leasehold::sim::Sim;
use leasehold::{Code, Error, Lease, Leasehold, Outcome, db};

use super::super::{DAY, World, succeed};
use super::{Shop, break_lease, run};
use crate::support::simulated::timed;
use crate::support::warnings::Warnings;
use crate::support::{is_free, secs};

const DECLINED: rusqlite::Error = rusqlite::Error::InvalidQuery;

/// Does `work` in the transaction of an idempotent call, which then commits or fails.
async fn in_call<T>(
    client: &Leasehold,
    shop: &mut Shop,
    commits: bool,
    work: impl AsyncFnOnce(&mut Shop) -> T,
) -> leasehold::Result<T> {
    let mut value = None;
    let outer = async |_: &Lease, shop: &mut Shop| {
        value = Some(Box::pin(work(shop)).await);
        if commits { Ok(()) } else { Err(DECLINED) }
    };
    let ended = Box::pin(client.idempotent("outer").run_in(shop, outer)).await?;
    assert_eq!(ended.is_ok(), commits, "{ended:?}");
    Ok(value.unwrap())
}

#[tokio::test]
async fn plain_lock_lasts_until_the_transaction_ends() {
    let world = World::new();
    let client = &world.client;
    let warnings = Warnings::collect();
    let mut shop = Shop::new();
    for commits in [false, true] {
        let work = async |shop: &mut Shop| {
            client.lock("a").run(async |_| shop.book()).await.unwrap().unwrap();
            client.lock_all(["b", "c"]).run(async |_| ()).await.unwrap();
            client.rwlock("d").write().run_within(DAY, async |_| ()).await.unwrap();
            for name in ["a", "b", "c", "d"] {
                assert!(!is_free(client, name).await, "{name}");
            }
        };
        in_call(client, &mut shop, commits, work).await.unwrap();
        for name in ["a", "b", "c", "d"] {
            assert!(is_free(client, name).await, "{name}");
        }
    }
    assert_eq!(shop.payments(), 1);
    assert_eq!(warnings.take(), [""; 0]);
}

#[tokio::test]
async fn lock_of_a_job_or_a_lock_with_db_is_kept_too() {
    let world = World::new();
    let client = &world.client;
    let mut shop = Shop::new();
    let work = async |shop: &mut Shop| {
        client.lock("a").run(async |_| ()).await.unwrap();
        assert!(!is_free(client, "a").await);
        shop.book()
    };
    let ran = client.job("report").run_in(&mut shop, async |_, shop| work(shop).await).await;
    assert_eq!(ran.unwrap().into_result().unwrap(), Some(1));
    assert!(is_free(client, "a").await);
    client.lock("b").run_in(DAY, &mut shop, async |_, shop| work(shop).await).await.unwrap().unwrap();
    assert!(is_free(client, "a").await);
}

#[tokio::test]
async fn semaphores_and_shared_locks_are_not_kept() {
    let world = World::new();
    let client = &world.client;
    let warnings = Warnings::collect();
    let work = async |_: &mut Shop| {
        client.semaphore("b", 2).run(async |_| ()).await.unwrap();
        client.rwlock("c").read().run(async |_| ()).await.unwrap();
        for name in ["b", "c"] {
            assert!(is_free(client, name).await, "{name}");
        }
    };
    in_call(client, &mut Shop::new(), true, work).await.unwrap();
    assert_eq!(warnings.take(), [""; 0]);
}

#[tokio::test]
async fn loss_of_a_kept_lock_rolls_back() {
    let world = World::new();
    let client = &world.client;
    let mut shop = Shop::new();
    let work = async |shop: &mut Shop| {
        let block = async |lease: &Lease| shop.book().map(|_| leasehold::bindings::view(lease));
        let kept = client.lock("a").run(block).await.unwrap().unwrap();
        break_lease(&world.other_client(), &kept).await;
    };
    assert!(matches!(in_call(client, &mut shop, true, work).await, Err(Error::Lost(_))));
    assert_eq!(shop.payments(), 0);
}

#[tokio::test]
async fn transaction_takes_a_kept_lock_again_in_any_form() {
    let world = World::new();
    let client = &world.client;
    let work = async |shop: &mut Shop| {
        let lock = client.lock("a");
        let token = lock.run(async |lease| lease.token()).await.unwrap();
        assert_eq!(lock.try_run(async |lease| lease.token()).await.unwrap(), Outcome::Ran(token));
        let both = client.lock_all(["b", "a"]).run(async |both| both.token_of("a")).await;
        assert_eq!(both.unwrap(), Some(token));
        client.rwlock("a").read().run(async |_| ()).await.unwrap();
        client.scope("request").lock("a").run(async |_| ()).await.unwrap();
        lock.run_in(DAY, shop, async |_, shop| shop.book()).await.unwrap().unwrap();
        lock.acquire().await.unwrap().release().await.unwrap();
        assert!(!is_free(client, "a").await && !is_free(client, "b").await);

        let inside = lock.run(async |_| lock.run(async |_| ()).await).await.unwrap();
        assert!(matches!(inside, Err(Error::Busy(busy)) if busy.holder.as_ref().is_some_and(|it| it.is_you)));
    };
    in_call(client, &mut Shop::new(), true, work).await.unwrap();
    assert!(is_free(client, "a").await && is_free(client, "b").await);
}

#[tokio::test]
async fn blocks_side_by_side_take_turns() {
    let sim = Sim::new();
    let client = &sim.client();
    let inside = Cell::new(0);
    let block = async |_: &Lease| {
        assert_eq!(inside.replace(1), 0);
        sim.sleep(secs(1)).await;
        inside.set(0);
    };
    let work = async |_: &mut Shop| {
        let lock = client.lock("a");
        let (first, second, third) =
            tokio::join!(biased; lock.run(block), lock.run(block), lock.try_run(block));
        first.and(second).unwrap();
        assert!(matches!(third, Ok(Outcome::Skipped(_))), "{third:?}");
    };
    sim.until(in_call(client, &mut Shop::new(), true, work)).await.unwrap();
}

#[tokio::test]
async fn wait_is_limited_once_the_transaction_keeps_a_lease() {
    let sim = Sim::new();
    let client = &sim.client();
    let _holder = sim.host("other").lock("b").acquire().await.unwrap();
    let work = async |_: &mut Shop| {
        client.lock("a").run(async |_| ()).await.unwrap();
        client.lock("b").ttl(secs(10)).run(async |_| ()).await
    };
    let (second, took) = timed(&sim, in_call(client, &mut Shop::new(), true, work)).await;
    assert!(matches!(second, Ok(Err(Error::TimedOut { .. }))), "{second:?}");
    assert!((secs(20)..secs(21)).contains(&took), "{took:?}");
    assert!(second.unwrap().unwrap_err().to_string().ends_with("set `wait` to wait longer"));

    let work = async |_: &mut Shop| client.lock("b").run_within(secs(1), async |_| ()).await;
    let (second, _) = timed(&sim, in_call(client, &mut Shop::new(), false, work)).await;
    let own_limit = second.unwrap().unwrap_err();
    assert!(!own_limit.to_string().contains("two TTLs"), "{own_limit}");
}

#[tokio::test]
async fn block_that_gets_no_turn_reports_its_whole_wait_and_the_holder() {
    let sim = Sim::new();
    let client = &sim.client();
    let work = async |_: &mut Shop| {
        let lock = client.lock("a");
        let reentrant = client.lock("a").within(&client.scope("one"));
        let long = reentrant.run(async |_| sim.sleep(secs(10)).await);
        tokio::join!(biased; long, lock.run_within(secs(3), async |_| ())).1
    };
    let second = sim.until(in_call(client, &mut Shop::new(), true, work)).await.unwrap();
    let Err(Error::TimedOut { waited, busy }) = second else { panic!("{second:?}") };
    assert_eq!(waited.as_secs(), 3);
    assert!(busy.holder.is_some_and(|holder| holder.is_you));
}

#[tokio::test]
async fn reentrant_lock_enters_the_open_block_around_it() {
    let world = World::new();
    let client = &world.client;
    let work = async |_: &mut Shop| {
        let reentrant = client.lock("a").within(&client.scope("one"));
        let inner = async |outer: &Lease| reentrant.run(async |inner| inner.token() == outer.token()).await;
        client.lock("a").run(inner).await
    };
    assert!(in_call(client, &mut Shop::new(), true, work).await.unwrap().unwrap().unwrap());
    assert!(is_free(client, "a").await);
}

#[tokio::test]
async fn outermost_lock_refuses_a_set_and_another_scope_at_once() {
    let sim = Sim::new();
    let client = &sim.client();
    let work = async |_: &Lease, _: &mut Shop| {
        let set = client.lock_all(["a", "b"]).run(async |_| ()).await;
        let scoped = client.lock("a").within(&client.scope("other")).run(async |_| ()).await;
        Ok::<_, rusqlite::Error>([set, scoped])
    };
    let (results, took) = timed(&sim, client.lock("a").run_in(DAY, &mut Shop::new(), work)).await;
    let results = results.unwrap().unwrap();
    assert!(results.iter().all(|result| matches!(result, Err(Error::Busy(_)))), "{results:?}");
    assert!(took < secs(1), "{took:?}");
}

#[tokio::test]
async fn scope_enters_its_outermost_lock_from_a_branch() {
    let sim = Sim::new();
    let client = sim.client();
    let lock = client.lock("a").within(&client.scope("one"));
    let work = async |_: &Lease, _: &mut Shop| {
        let branch = || lock.run_within(secs(1), async |_| ());
        let results: Vec<_> = FuturesUnordered::from_iter([branch(), branch()]).collect().await;
        Ok::<_, rusqlite::Error>(results)
    };
    let results = sim.until(lock.run_in(DAY, &mut Shop::new(), work)).await.unwrap().unwrap();
    assert!(matches!(results[..], [Ok(()), Ok(())]), "{results:?}");
}

#[tokio::test]
async fn nested_work_on_the_same_db_commits_exactly_with_the_outer() {
    let world = World::new();
    let client = &world.client;
    let warnings = Warnings::collect();
    let mut shop = Shop::new();
    let call = client.idempotent("inner");
    let job = client.job("report").period("daily");
    for (commits, payments) in [(false, 0), (true, 3)] {
        let work = async |shop: &mut Shop| {
            client.lock("a").run_in(DAY, shop, async |_, shop| shop.book()).await.unwrap().unwrap();
            for _ in 0..2 {
                assert_eq!(call.run_in(shop, async |_, shop| shop.book()).await.unwrap().unwrap(), 2);
            }
            assert_eq!(run(&job, shop).await, "ran");
            for name in ["a", "inner", "report"] {
                assert!(!is_free(client, name).await, "{name}");
            }
        };
        in_call(client, &mut shop, commits, work).await.unwrap();
        assert_eq!(shop.payments(), payments);
        for name in ["a", "inner", "report"] {
            assert!(is_free(client, name).await, "{name}");
        }
    }
    assert_eq!(call.run(async |_| Ok::<_, ()>(0)).await.unwrap(), Ok(2));
    assert_eq!(succeed(&job).await, "done");
    assert_eq!(warnings.take(), [""; 0]);
}

#[tokio::test]
async fn nested_call_claims_its_row_despite_a_marker() {
    let world = World::new();
    let client = &world.client;
    let call = client.idempotent("inner");
    call.run_in(&mut Shop::new(), async |_, shop| shop.book().map(|_| 1)).await.unwrap().unwrap();
    let mut shop = Shop::new();
    let work = async |shop: &mut Shop| call.run_in(shop, async |_, shop| shop.book().map(|_| 2)).await;
    for _ in 0..2 {
        assert_eq!(in_call(client, &mut shop, true, work).await.unwrap().unwrap().unwrap(), 2);
        assert!(client.idempotent("outer").forget_in(&mut shop).await.unwrap().unwrap());
    }
    assert_eq!(shop.payments(), 1);
    assert_eq!(call.run(async |_| Ok::<_, ()>(0)).await.unwrap(), Ok(2));
}

#[tokio::test]
async fn nested_replay_does_not_undo_a_forget() {
    let world = World::new();
    let client = &world.client;
    let mut shop = Shop::new();
    let call = client.idempotent("inner");
    let pay = async |shop: &mut Shop| call.run_in(shop, async |_, shop| shop.book()).await.unwrap().unwrap();
    assert_eq!(pay(&mut shop).await, 1);
    let work = async |shop: &mut Shop| {
        assert_eq!(pay(shop).await, 1);
        assert!(call.forget().await.unwrap());
    };
    in_call(client, &mut shop, true, work).await.unwrap();
    assert_eq!(pay(&mut shop).await, 2);
}

#[tokio::test]
async fn failed_nested_work_undoes_only_its_own_part() {
    let world = World::new();
    let client = &world.client;
    let mut shop = Shop::new();
    let innermost = client.idempotent("innermost");
    let fail = async |_: &Lease, shop: &mut Shop| {
        innermost.run_in(shop, async |_, shop| shop.book()).await.unwrap().and(Err::<(), _>(DECLINED))
    };
    let work = async |shop: &mut Shop| {
        shop.book().unwrap();
        client.lock("a").run_in(DAY, shop, fail).await.unwrap().unwrap_err();
    };
    in_call(client, &mut shop, true, work).await.unwrap();
    assert_eq!(shop.payments(), 1);
    assert_eq!(innermost.run(async |_| Ok::<_, ()>(0)).await.unwrap(), Ok(0), "it was not marked");
}

#[tokio::test]
async fn cancelled_nested_work_stops_the_commit() {
    let world = World::new();
    let client = &world.client;
    let mut shop = Shop::new();
    let work = async |shop: &mut Shop| {
        let (booked, is_booked) = tokio::sync::oneshot::channel();
        let hang = async |_: &Lease, shop: &mut Shop| {
            booked.send(shop.book()?).unwrap();
            std::future::pending::<rusqlite::Result<()>>().await
        };
        let lock = client.lock("a");
        futures_util::future::select(lock.run_in(DAY, shop, hang).boxed_local(), is_booked).await;
    };
    assert_eq!(in_call(client, &mut shop, true, work).await.unwrap_err().code(), Code::DATABASE);
    assert_eq!(shop.payments(), 0);
}

#[tokio::test]
async fn nested_call_on_another_connection_keeps_its_own_transaction() {
    let world = World::new();
    let client = &world.client;
    let mut other = Shop::new();
    let charge = async |_: &Lease, shop: &mut Shop| {
        client.lock("b").run(async |_| ()).await.unwrap();
        client.lock("a").run_within(Duration::ZERO, async |_| shop.book()).await.unwrap()
    };
    let work = async |_: &mut Shop| {
        client.lock("a").run(async |_| ()).await.unwrap();
        client.idempotent("inner").run_in(&mut other, charge).await.unwrap().unwrap();
        assert!(!is_free(client, "a").await && is_free(client, "b").await);
    };
    in_call(client, &mut Shop::new(), false, work).await.unwrap();
    assert_eq!(other.payments(), 1);
}

#[tokio::test]
async fn sweep_and_forget_never_commit_the_work_around_them() {
    let world = World::new();
    let client = &world.client;
    let mut shop = Shop::new();
    let call = client.idempotent("inner");
    call.run_in(&mut shop, async |_, shop| shop.book()).await.unwrap().unwrap();
    let work = async |shop: &mut Shop| {
        shop.book().unwrap();
        assert_eq!(db::sweep(shop).await.unwrap_err().code(), Code::DATABASE);
        assert!(call.forget_in(shop).await.unwrap().unwrap());
    };
    in_call(client, &mut shop, false, work).await.unwrap();
    assert_eq!(call.run_in(&mut shop, async |_, shop| shop.book()).await.unwrap().unwrap(), 1);
    assert_eq!(shop.payments(), 1);
}
