//! Idempotent calls: one caller does the work, and every caller gets its result.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures_util::future::{join_all, select};
use leasehold::sim::{InjectedFault, Sim};
use leasehold::{Code, Error, Idempotent, JobRun, Leasehold, Ledger as _, MarkerKind, Op};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::markers::marks;
use super::{DAY, HOUR, World, label, name, succeed};
use crate::support::is_free;
use crate::support::ledger::client_with_ledger_faults;
use crate::support::simulated::{poll_and_drop, settle};

async fn call<T: Serialize + DeserializeOwned>(handle: &Idempotent, value: T) -> leasehold::Result<T> {
    handle.run(async |_| Ok::<_, ()>(value)).await.map(Result::unwrap)
}

#[tokio::test]
async fn concurrent_callers_share_the_first_success() {
    let store = Arc::new(leasehold::MemoryStore::new());
    let starts = AtomicU32::new(0);
    let charge = async |client: Leasehold| {
        let work = async |_: &leasehold::Lease| {
            tokio::task::yield_now().await;
            match starts.fetch_add(1, Ordering::SeqCst) {
                0 => Err("declined"),
                start => Ok(start),
            }
        };
        client.idempotent("charge:1").run(work).await.unwrap()
    };
    let clients = (0..20).map(|_| Leasehold::builder().store(store.clone()));
    let mut results = join_all(clients.map(charge)).await;
    results.sort_unstable();
    assert_eq!(results.pop(), Some(Err("declined")));
    assert_eq!(results, [Ok(1); 19]);
}

#[tokio::test]
async fn a_key_is_busy_only_for_its_own_callers() {
    let sim = Sim::new();
    let client = sim.client();
    let work = async |_: &leasehold::Lease| {
        for wait in [Duration::ZERO, Duration::from_millis(20)] {
            let client = client.clone();
            let repeat = tokio::spawn(async move { call(&client.idempotent("a").wait(wait), 2).await });
            assert!(matches!(repeat.await.unwrap(), Err(Error::Busy(busy)) if busy.holder.is_some()));
        }
        call(&client.idempotent("b").wait(Duration::ZERO), 3).await
    };
    assert_eq!(sim.until(client.idempotent("a").run(work)).await.unwrap().unwrap(), 3);
}

#[tokio::test]
async fn a_result_lasts_a_day_and_leaves_no_record() {
    let world = World::new();
    let charge = world.client.idempotent("a");
    assert_eq!(call(&charge, 1).await.unwrap(), 1);
    world.clock.advance(DAY - HOUR);
    assert_eq!(call(&charge, 2).await.unwrap(), 1);
    world.clock.advance(2 * HOUR);
    assert_eq!(call(&charge.clone().remember(3 * DAY), 3).await.unwrap(), 3);
    world.clock.advance(2 * DAY);
    assert_eq!(call(&charge, 4).await.unwrap(), 3);
    assert!(charge.forget().await.unwrap());
    assert_eq!(call(&charge, 5).await.unwrap(), 5);
    assert!(world.records("a").await.is_empty());
    assert!(world.listed().await.is_empty());
    assert_eq!(world.store.markers(MarkerKind::Job, &name("a")).await.unwrap(), []);
}

#[tokio::test]
async fn another_fingerprint_is_refused_and_only_its_hash_is_stored() {
    let world = World::new();
    let charge = world.client.idempotent("a");
    assert_eq!(call(&charge.clone().fingerprint("49.90 EUR"), 1).await.unwrap(), 1);
    assert_eq!(call(&charge.clone().fingerprint("49.90 EUR"), 2).await.unwrap(), 1);
    assert_eq!(call(&charge, 2).await.unwrap(), 1);
    assert_eq!(call(&charge.fingerprint("4.99 EUR"), 2).await.unwrap_err().code(), Code::FINGERPRINT);
    let markers = world.store.markers(MarkerKind::Once, &name("a")).await.unwrap();
    assert!(!markers[0].text.contains("EUR"), "{markers:?}");
}

#[tokio::test]
async fn a_result_that_cannot_be_stored_still_marks_the_key() {
    let client = Sim::new().client();
    let large = "x".repeat(64 << 10);
    assert_eq!(call(&client.idempotent("large"), large.clone()).await.unwrap(), large);
    let not_json = BTreeMap::from([((1, 2), 3)]);
    assert_eq!(call(&client.idempotent("map"), not_json.clone()).await.unwrap(), not_json);
    assert!(call(&client.idempotent("nan"), f64::NAN).await.unwrap().is_nan());
    call(&client.idempotent("text"), "secret".to_owned()).await.unwrap();
    for (key, why) in [
        ("large", "larger than 64 KiB"),
        ("map", "encoded as JSON"),
        ("nan", "encoded as JSON"),
        ("text", "that this caller expects"),
    ] {
        let error = call(&client.idempotent(key), 1).await.unwrap_err();
        assert_eq!(error.code(), Code::NO_RESULT);
        assert!(error.to_string().ends_with(why), "{error}");
    }
    assert_eq!(succeed(&client.job("text").key("done")).await, "done");
}

/// Up to version 0.1.6, `once(key)` wrote the marker that a job with the key `done` writes.
#[tokio::test]
async fn a_key_that_is_marked_as_done_without_a_result_stays_done() {
    let client = Sim::new().client();
    assert_eq!(succeed(&client.job("plain").key("done")).await, "ran");
    let remember = async |run: &JobRun| run.remember_text("17");
    assert_eq!(label(&client.job("with-text").key("done").run(remember).await.unwrap()), "ran");
    for key in ["plain", "with-text"] {
        let repeat = async |_: &leasehold::Lease| -> Result<u32, ()> { panic!("the work ran a second time") };
        let error = client.idempotent(key).run(repeat).await.unwrap_err();
        assert_eq!(error.code(), Code::NO_RESULT);
        assert!(error.to_string().ends_with("without a result"), "{error}");
    }
}

#[tokio::test]
async fn only_the_first_caller_gets_a_field_that_its_type_does_not_store() {
    #[derive(Serialize, Deserialize)]
    struct Receipt {
        #[serde(skip)]
        card: String,
    }
    let charge = Leasehold::memory().idempotent("a");
    for expected in ["4242", ""] {
        assert_eq!(call(&charge, Receipt { card: "4242".to_owned() }).await.unwrap().card, expected);
    }
}

#[tokio::test]
async fn work_that_outlives_its_lease_is_finished_and_marked() {
    let sim = Sim::new();
    let client = sim.client();
    let store = sim.faults(&client);
    let charge = client.idempotent("a");
    let work = async |lease: &leasehold::Lease| {
        store.always(Op::Renew, InjectedFault::Refused);
        lease.lost().await;
        Ok::<_, ()>(1)
    };
    assert_eq!(sim.until(charge.run(work)).await.unwrap(), Ok(1));
    assert_eq!(sim.until(call(&charge, 2)).await.unwrap(), 1);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn the_caller_gets_its_value_although_the_marker_cannot_be_written() {
    let (store, client) = client_with_ledger_faults();
    let charge = client.idempotent("a");
    let work = async |_: &leasehold::Lease| {
        store.always(Op::Ledger, InjectedFault::Refused);
        Ok::<_, ()>(1)
    };
    assert_eq!(charge.run(work).await.unwrap(), Ok(1));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn the_write_of_a_result_is_retried() {
    let (store, client) = client_with_ledger_faults();
    for fault in [InjectedFault::ReplyLost, InjectedFault::Refused, InjectedFault::Silent] {
        let charge = client.idempotent(format!("{fault:?}"));
        let work = async |_: &leasehold::Lease| {
            store.next(Op::Ledger, fault, 3);
            Ok::<_, ()>(1)
        };
        assert_eq!(charge.run(work).await.unwrap(), Ok(1), "{fault:?}");
        assert_eq!(call(&charge, 2).await.unwrap(), 1, "{fault:?}");
    }
}

#[tokio::test]
async fn a_call_that_is_cancelled_at_any_step_leaves_its_key_free() {
    let sim = Sim::new();
    let client = sim.client();
    let store = sim.faults(&client);
    let other = sim.host("b");
    let hang = async |_: &leasehold::Lease| std::future::pending::<Result<u8, ()>>().await;
    for steps in 0..20 {
        for held in [false, true] {
            let key = format!("x:{steps}:{held}");
            let blocker = if held { Some(other.lock(&key).acquire().await.unwrap()) } else { None };
            let charge = client.idempotent(&key);
            poll_and_drop(&sim, steps, charge.run(hang)).await;
            poll_and_drop(&sim, steps, charge.clone().wait(Duration::ZERO).run(hang)).await;
            if let Some(blocker) = blocker {
                blocker.release().await.unwrap();
            }
            settle(&sim).await;
            assert!(is_free(&other, &key).await, "nothing is left");
            assert_eq!(marks(&*store, &key).await, 0);
            // If the work completes, it is either marked as done or run again.
            poll_and_drop(&sim, steps, call(&charge, 1)).await;
            settle(&sim).await;
            assert!(is_free(&other, &key).await, "nothing is left");
            assert!(matches!(call(&other.idempotent(&key), 2).await, Ok(1 | 2)));
            assert_eq!(marks(&*store, &key).await, 1);
        }
    }
}

#[tokio::test]
async fn a_cancelled_call_stores_nothing() {
    let sim = Sim::new();
    let client = sim.client();
    let charge = client.idempotent("a");
    let (started, has_started) = tokio::sync::oneshot::channel();
    let hangs = charge.run(async |_| {
        started.send(()).unwrap();
        std::future::pending::<Result<u8, ()>>().await
    });
    select(Box::pin(hangs), has_started).await;
    settle(&sim).await;
    assert!(is_free(&client, "a").await, "nothing is left");
    assert_eq!(call(&charge, 2).await.unwrap(), 2);
}

#[test]
fn an_empty_key_and_a_zero_lifetime_are_refused() {
    let client = leasehold::blocking::Leasehold::memory();
    for handle in [client.idempotent(""), client.idempotent("a").remember(Duration::ZERO)] {
        let error = handle.run(|_| -> Result<(), ()> { panic!("the work ran") }).unwrap_err();
        assert_eq!(error.code(), Code::VALUE, "{error}");
    }
}

#[tokio::test]
async fn first_caller_keeps_a_value_that_its_json_would_change() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Receipt {
        #[serde(skip_deserializing)]
        total: u32,
    }
    let client = Leasehold::memory();
    assert_eq!(call(&client.idempotent("a"), Receipt { total: 5 }).await.unwrap(), Receipt { total: 5 });
    assert_eq!(
        call(&client.idempotent("a"), Receipt { total: 6 }).await.unwrap_err().code(),
        Code::NO_RESULT
    );

    let rate = 0.011_899_999_999_999_999_f64;
    for value in [rate, 1.0] {
        assert_eq!(call(&client.idempotent("b"), value).await.unwrap().to_bits(), rate.to_bits());
    }
}
