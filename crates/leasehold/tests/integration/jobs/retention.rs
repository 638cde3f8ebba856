//! Which history records pruning removes, and jobs that write none.

use leasehold::{Builder, Leasehold};

use super::{DAY, HOUR, World, fail, succeed};
use crate::support::real_time::wait_until;
use crate::support::secs;

fn pruner(world: &World, customize: impl FnOnce(Builder) -> Builder) -> Leasehold {
    customize(Leasehold::builder().clock(world.clock.clone()).history_rules(&world.config))
        .store(world.store.clone())
}

async fn prune(client: &Leasehold, dry_run: bool) -> u64 {
    client.prune(dry_run, |_| ()).await.unwrap().records
}

#[tokio::test]
async fn by_default_no_history_is_removed() {
    let world = World::new();
    succeed(&world.client.job("order:1")).await;
    world.clock.advance(1000 * DAY);
    assert_eq!(prune(&pruner(&world, |builder| builder), false).await, 0);
    assert_eq!(world.outcomes("order:1").await, ["ok"]);
}

#[tokio::test]
async fn a_job_keeps_its_last_success_and_all_that_follows() {
    let world = World::new();
    let job = world.client.job("a").period("daily");
    let never = world.client.job("never").period("daily");
    for _ in 0..3 {
        assert_eq!((succeed(&job).await, fail(&never).await), ("ran", "failed"));
        world.old_run("unlisted", "ok", Some(DAY)).await;
        succeed(&world.client.job("order:1")).await;
        world.clock.advance(DAY);
    }
    // More than the newest page of records.
    for _ in 0..40 {
        fail(&job).await;
    }
    world.clock.advance(30 * DAY);
    let client = pruner(&world, |builder| builder.history_keep(7 * DAY));
    assert_eq!((prune(&client, true).await, world.outcomes("a").await.len()), (7, 43));
    assert_eq!((prune(&client, false).await, prune(&client, false).await), (7, 0));
    let left = world.outcomes("a").await;
    assert_eq!((left.len(), left[0].as_str()), (41, "ok"));
    assert_eq!(world.outcomes("unlisted").await, ["ok"]);
    assert_eq!((world.outcomes("never").await.len(), world.outcomes("order:1").await.len()), (3, 0));
    assert_eq!(world.read([super::name("unlisted")].into()).await.len(), 3);
}

#[tokio::test]
async fn the_last_day_and_other_namespaces_stay() {
    let world = World::new();
    for name in ["prod:old", "test:old"] {
        world.old_run(name, "ok", None).await;
    }
    world.clock.advance(2 * HOUR);
    world.old_run("prod:young", "ok", None).await;
    world.clock.advance(23 * HOUR);
    assert_eq!(
        prune(&pruner(&world, |builder| builder.namespace("prod").history_keep(HOUR)), false).await,
        1
    );
    for (name, left) in [("prod:old", 0), ("test:old", 1), ("prod:young", 1)] {
        assert_eq!(world.outcomes(name).await.len(), left, "{name}");
    }
}

#[tokio::test]
async fn rules_apply_by_name_and_a_dry_run_counts_each_record_once() {
    let world = World::configured(
        "[[lock]]\nmatch = 'order:*'\nhistory_keep = '2d'\n[[lock]]\nmatch = 'order:audit'\nhistory_keep = '90d'",
    );
    for _ in 0..300 {
        for name in ["order:1", "order:audit", "other"] {
            world.old_run(name, "ok", None).await;
        }
    }
    world.clock.advance(3 * DAY);
    let client = pruner(&world, |builder| builder);
    assert_eq!((prune(&client, true).await, prune(&client, false).await), (300, 300));
    assert_eq!((world.outcomes("order:audit").await.len(), world.outcomes("other").await.len()), (300, 300));
}

#[tokio::test]
async fn a_client_removes_old_history_in_the_background() {
    let world = World::new();
    world.old_run("order:1", "ok", None).await;
    world.clock.advance(3 * DAY);
    let client = pruner(&world, |builder| builder.history_keep(2 * DAY));
    assert_eq!(succeed(&client.job("order:2")).await, "ran");
    wait_until("the old record is removed", || {
        world.clock.advance(secs(5));
        pollster::block_on(world.outcomes("order:1")).is_empty()
    });
    assert_eq!(world.outcomes("order:2").await, ["ok"]);
}
