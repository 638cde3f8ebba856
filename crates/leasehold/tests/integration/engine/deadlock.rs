//! Deadlock detection: a certain deadlock returns an error, a suspected one emits an event, and unusual but
//! valid usage never fails.

use std::sync::Arc;
use std::time::Duration;

use crate::engine::common::{Log, TTL, ms, until};
use leasehold::{DeadlockedWaiter, Error, Event, Leasehold, Lock, Result};

fn client() -> (Arc<Log>, Leasehold) {
    let log = Arc::new(Log::default());
    (log.clone(), Leasehold::builder().observer(log).memory())
}

/// Long enough, on a slow machine, for an event that is emitted after one second.
const TIMEOUT: Duration = Duration::from_secs(20);

async fn with_timeout<T>(what: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, Box::pin(what)).await.unwrap_or_else(|_| panic!("timed out"))
}

fn is_you<T: std::fmt::Debug>(result: Result<T>) -> bool {
    matches!(result, Err(Error::Busy(busy)) if busy.holder.as_ref().is_some_and(|holder| holder.is_you))
}

#[tokio::test]
async fn nested_acquire_of_the_same_lock_is_busy() {
    let (_, client) = client();
    let lock = client.lock("x");
    with_timeout(lock.run(async |_| {
        let nested = tokio::time::timeout(TIMEOUT / 2, lock.acquire()).await;
        assert!(is_you(nested.expect("a nested acquire must not wait for its own run")), "without a timeout");
        assert!(is_you(lock.acquire_within(TIMEOUT).await), "with a timeout");
        assert!(is_you(lock.attempt().await));
        assert!(lock.try_acquire().await.unwrap().is_none());
        assert!(is_you(lock.run(async |_| ()).await), "a nested run");
        assert!(is_you(client.scope("other").lock("x").acquire().await), "a scope that does not hold it");
        let error = lock.acquire().await.unwrap_err();
        assert!(error.to_string().contains("you (this process"), "{error}");
        assert!(error.help().unwrap().contains("scope"));
        // Also inside a nested run and a join.
        let join = async |_: &leasehold::Lease| tokio::join!(lock.acquire(), async {}).0;
        let deep = Box::pin(client.lock("y").run(join)).await.unwrap();
        assert!(is_you(deep));
    }))
    .await
    .unwrap();
    lock.try_acquire().await.unwrap().expect("nothing is left").release().await.unwrap();
}

#[tokio::test]
async fn nested_acquire_inside_once_or_lead_is_busy() {
    let (_, client) = client();
    let once = client.once("x");
    let done =
        with_timeout(once.run(async |_| Ok::<_, Error>(is_you(client.lock("x").acquire().await)))).await;
    assert!(matches!(done.unwrap(), leasehold::OnceOutcome::Ran(Ok(true))));
    let election = client.election("y");
    let led = election.lead(async |_| std::ops::ControlFlow::Break(is_you(client.lock("y").acquire().await)));
    assert!(with_timeout(led).await.unwrap());
}

#[tokio::test]
async fn other_locks_clients_and_tasks_are_not_nested() {
    let (_, client) = client();
    let (_, other_client) = self::client();
    let lock = client.lock("x");
    let other = with_timeout(lock.run(async |_| {
        client.lock("y").acquire().await.unwrap().release().await.unwrap();
        other_client.lock("x").acquire().await.unwrap().release().await.unwrap();
        // A task spawned inside the run is not part of it, so it waits and acquires the lock.
        let lock = lock.clone();
        vec![tokio::spawn(async move { lock.acquire().await.map(|lease| lease.token()) })]
    }))
    .await
    .unwrap();
    for other in other {
        with_timeout(other).await.unwrap().expect("the waiter gets the lock");
    }
}

#[tokio::test]
async fn tasks_polled_inside_a_run_are_not_nested() {
    // The work drives an executor whose task is unrelated to the run.
    let (_, client) = client();
    let executor = Arc::new(smol::Executor::new());
    let waits = {
        let lock = client.lock("x");
        executor.spawn(async move { lock.acquire().await.map(|lease| lease.token()) })
    };
    let drives = executor.clone();
    let lock = client.lock("x");
    let in_run = lock.run(async |_| {
        drives.run(smol::Timer::after(ms(50))).await;
    });
    with_timeout(in_run).await.unwrap();
    with_timeout(executor.run(waits)).await.expect("the task must wait instead of failing");
}

#[tokio::test]
async fn nested_acquire_after_a_break_is_not_busy() {
    let (_, client) = client();
    let lock = client.lock("x");
    let got = with_timeout(lock.run(async |lease| {
        client.break_lease("x", lease.token()).await.unwrap();
        lock.attempt().await.map(|lease| lease.token())
    }))
    .await;
    // Either the store granted the lock or the loss was detected first. Neither is a self-deadlock error.
    assert!(matches!(got, Ok(Ok(_)) | Err(Error::Lost(_))), "{got:?}");
}

#[tokio::test]
async fn waiting_for_own_lease_is_reported_once() {
    let (log, client) = client();
    let lock = client.lock("x").ttl(TTL);
    let reported =
        |event: &Event| matches!(event, Event::WaitsForItself { name, .. } if name.as_str() == "x");
    let lease = lock.acquire().await.unwrap();
    let mut waits = std::pin::pin!(lock.acquire());
    tokio::select! {
        _ = &mut waits => panic!("the lock is held"),
        () = until("the event is reported", async || log.count(reported) > 0) => {}
    }
    tokio::select! {
        _ = &mut waits => panic!("a suspected deadlock must not end the wait"),
        () = tokio::time::sleep(ms(2500)) => {}
    }
    assert_eq!(log.count(reported), 1, "reported once");
    lease.release().await.unwrap();
    with_timeout(waits).await.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn nested_wait_with_its_own_waker_is_reported() {
    let (log, client) = client();
    let lock = client.lock("x");
    let reported = |event: &Event| matches!(event, Event::WaitsForItself { .. });
    with_timeout(lock.run(async |_| {
        let mut waits = futures_unordered(vec![lock.clone()]);
        tokio::select! {
            _ = &mut waits => panic!("the lock is held"),
            () = until("the event is reported", async || log.count(reported) > 0) => {}
        }
    }))
    .await
    .unwrap();
}

/// Polls each acquire with its own waker, using `FuturesUnordered`.
fn futures_unordered(locks: Vec<Lock>) -> std::pin::Pin<Box<dyn Future<Output = ()>>> {
    use futures_util::StreamExt;
    let waits = locks.into_iter().map(|lock| async move { lock.acquire().await.map(drop) });
    let mut waits: futures_util::stream::FuturesUnordered<_> = waits.collect();
    Box::pin(async move { while waits.next().await.is_some() {} })
}

#[tokio::test]
async fn unusual_but_valid_usage_succeeds() {
    let (log, client) = client();
    let lock = client.lock("x").ttl(TTL);
    // Each lease is acquired here and released by another task, the first of them long after one TTL.
    let mut tasks = Vec::new();
    for round in 0..2 {
        let lease = with_timeout(lock.acquire()).await.unwrap();
        tasks.push(tokio::spawn(async move {
            tokio::time::sleep(TTL * 2 * (1 - round)).await;
            lease.release().await
        }));
    }
    for task in tasks {
        task.await.unwrap().unwrap();
    }
    // Two acquirers in one task.
    let turn = async |work: Duration| {
        let lease = lock.acquire().await.unwrap();
        tokio::time::sleep(work).await;
        lease.release().await
    };
    let (one, other) = with_timeout(async { tokio::join!(turn(TTL * 2), turn(ms(1))) }).await;
    one.and(other).unwrap();
    assert_eq!(log.count(|event| matches!(event, Event::Deadlock { .. })), 0);
}

fn cycles(log: &Log) -> Vec<Vec<DeadlockedWaiter>> {
    let events = log.events();
    let cycle = |event: &Event| match event {
        Event::Deadlock { circle: cycle } => Some(cycle.clone()),
        _ => None,
    };
    events.iter().filter_map(cycle).collect()
}

#[tokio::test]
async fn deadlock_between_scopes_is_reported_once() {
    for number in [2, 3] {
        let (log, client) = client();
        let scopes: Vec<_> = (0..number).map(|n| client.scope(format!("s{n}"))).collect();
        let mut held = Vec::new();
        for (n, scope) in scopes.iter().enumerate() {
            held.push(scope.lock(format!("l{n}")).acquire().await.unwrap());
        }
        let tasks: Vec<_> = scopes
            .iter()
            .enumerate()
            .map(|(n, scope)| {
                let lock = scope.lock(format!("l{}", (n + 1) % number));
                tokio::spawn(async move { lock.acquire().await.map(drop) })
            })
            .collect();
        until("the deadlock is reported", async || !cycles(&log).is_empty()).await;
        tokio::time::sleep(ms(2500)).await;
        let cycles = cycles(&log);
        assert_eq!(cycles.len(), 1, "once: {cycles:?}");
        let mut cycle = cycles[0].clone();
        assert_eq!(cycle.len(), number);
        for (n, stuck) in cycle.iter().enumerate() {
            assert_eq!(stuck.waits_for, cycle[(n + 1) % number].holds, "each waits for the next: {cycle:?}");
        }
        cycle.sort_by(|a, b| a.who.cmp(&b.who));
        assert_eq!(cycle[0].to_string(), "scope s0 holds l0 and waits for l1");
        // Releasing one lock breaks the cycle.
        drop(held);
        for task in tasks {
            with_timeout(task).await.unwrap().unwrap();
        }
    }
}

#[tokio::test]
async fn deadlock_between_nested_runs_is_reported() {
    let (log, client) = client();
    let x = client.lock("x");
    let y = client.lock("y");
    let nested = async |outer: Lock, inner: Lock, met: Arc<tokio::sync::Barrier>| {
        outer
            .run(async |_| {
                met.wait().await;
                inner.acquire_within(Duration::from_secs(4)).await.map(drop)
            })
            .await
            .unwrap()
    };
    let met = Arc::new(tokio::sync::Barrier::new(2));
    let one = tokio::spawn(nested(x.clone(), y.clone(), met.clone()));
    let other = tokio::spawn(nested(y, x, met));
    until("the deadlock is reported", async || !cycles(&log).is_empty()).await;
    let cycle = cycles(&log).remove(0);
    assert!(cycle.iter().any(|stuck| stuck.to_string() == "run of x holds x and waits for y"), "{cycle:?}");
    // Waits with a timeout end on their own.
    let results = [with_timeout(one).await.unwrap(), with_timeout(other).await.unwrap()];
    assert!(results.iter().any(|result| matches!(result, Err(Error::TimedOut { .. }))), "{results:?}");
}

#[tokio::test]
async fn wait_chain_without_a_cycle_is_not_reported() {
    let (log, client) = client();
    let one = client.scope("one");
    let two = client.scope("two");
    let x = one.lock("x").acquire().await.unwrap();
    let y = two.lock("y").acquire().await.unwrap();
    let lock = two.lock("x");
    let waits = tokio::spawn(async move { lock.acquire().await.map(drop) });
    tokio::time::sleep(ms(2200)).await;
    assert!(cycles(&log).is_empty());
    drop((x, y));
    with_timeout(waits).await.unwrap().unwrap();
}
