//! A marker counts only for the work that it describes.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold::config::{OnFail, OnceAfter};
use leasehold::jobs::nested;
use leasehold::markers::OnceSpec;
use leasehold::{JobOutcome, Ledger as _, Marker, MarkerKind};
use serde_json::{Value, json};

use super::{DAY, HOUR, MINUTE, World, label, name, succeed};

impl World {
    /// Returns the keys of the markers of the job `db`, in order.
    async fn marker_keys(&self) -> Vec<String> {
        let markers = self.store.markers(MarkerKind::Once, &name("db")).await.unwrap();
        let mut keys: Vec<_> = markers.into_iter().map(|marker| marker.key).collect();
        keys.sort();
        keys
    }

    /// Stores the second marker that 0.1.6 writes beside the only marker of `db`. `fields` differ from the first one's.
    async fn add_second_marker(&self, key: &str, fields: Value) {
        let [first] = self.store.markers(MarkerKind::Once, &name("db")).await.unwrap().try_into().unwrap();
        let mut text: BTreeMap<String, Value> = serde_json::from_str(&first.text).unwrap();
        text.extend(fields.as_object().unwrap().clone());
        let text = serde_json::to_string(&text).unwrap();
        self.store.mark(&Marker { key: key.to_owned(), text, ..first }).await.unwrap();
    }
}

#[tokio::test]
async fn a_success_writes_one_marker() {
    for (period, zone, key) in [
        ("0 2 * * *", "UTC", "2026-01-01T02:00:00Z"),
        ("0 0 2 * * ?", "UTC", "2026-01-01T02:00:00Z"),
        ("0 0 2 L-30 * ?", "UTC", "2026-01-01T02:00:00Z"),
        ("@daily", "UTC", "2026-01-01"),
        ("12h", "Europe/Berlin", "2025-12-31T23:00:00Z"),
    ] {
        let world = World::new();
        world.clock.advance(2 * HOUR);
        let job = world.client.job("db").period(period).tz(zone);
        assert_eq!([succeed(&job).await, succeed(&job).await], ["ran", "done"], "{period}");
        assert_eq!(world.marker_keys().await, [key], "{period}");
    }
}

/// A period, and how the text of its second marker differs from the first at 02:00.
fn second_markers() -> [(&'static str, Value); 4] {
    [
        ("@daily", json!({"kind": "alias", "slot": "2026-01-01"})),
        ("0 2 * * *", json!({"kind": "alias", "slot": "2026-01-01T02:00:00Z"})),
        ("0 0 2 * * ?", json!({"slot": "2026-01-01T02:00:00Z"})),
        ("0 0 2 L-30,L-29 * ?", json!({})),
    ]
}

#[tokio::test]
async fn forget_removes_a_stored_second_marker() {
    for (period, fields) in second_markers() {
        let world = World::new();
        world.clock.advance(2 * HOUR);
        let job = world.client.job("db").period(period).tz("UTC");
        assert_eq!(succeed(&job).await, "ran", "{period}");
        world.add_second_marker(period, fields).await;
        assert_eq!(succeed(&job).await, "done", "{period}");
        assert!(job.forget().await.unwrap(), "{period}");
        assert_eq!(world.marker_keys().await, [""; 0], "{period}");
        assert_eq!([succeed(&job).await, succeed(&job).await], ["ran", "done"], "{period}");
    }
}

#[tokio::test]
async fn a_stored_second_marker_does_not_count_for_the_next_slot() {
    for (period, fields) in second_markers() {
        let world = World::new();
        world.clock.advance(2 * HOUR);
        let job = world.client.job("db").period(period).tz("UTC");
        assert_eq!(succeed(&job).await, "ran", "{period}");
        world.add_second_marker(period, fields).await;
        world.clock.advance(DAY);
        assert_eq!([succeed(&job).await, succeed(&job).await], ["ran", "done"], "{period}");
    }
}

#[tokio::test]
async fn a_withdrawn_start_marker_takes_its_stored_copy_with_it() {
    let period = "0 0 2 L-30 * ?";
    let world = World::new();
    world.clock.advance(2 * HOUR);
    let job =
        world.client.job("db").period(period).tz("UTC").after(OnceAfter::Start).on_fail(OnFail::Release);
    let failed = job.run(async |_| {
        world.add_second_marker(period, json!({})).await;
        Err::<(), ()>(())
    });
    assert_eq!(label(&failed.await.unwrap()), "failed");
    assert_eq!(world.marker_keys().await, [""; 0]);
}

#[tokio::test]
async fn two_periods_that_begin_together_both_run_and_have_a_marker_each() {
    for order in [["* * * * *", "0 2 * * *"], ["0 2 * * *", "* * * * *"], ["15m", "0 2 * * *"]] {
        let world = World::new();
        world.clock.advance(2 * HOUR);
        let jobs = order.map(|period| world.client.job("db").period(period).tz("UTC"));
        for expected in ["ran", "done"] {
            for job in &jobs {
                assert_eq!(succeed(job).await, expected, "{order:?}");
            }
        }
        // Every release must compute the same key for the later marker.
        let digest = if order[1] == "0 2 * * *" { "4e3146b21d1cae45" } else { "23ef7221b8f9676f" };
        let key = "2026-01-01T02:00:00Z";
        assert_eq!(world.marker_keys().await, [key.to_owned(), format!("{key}~{digest}")], "{order:?}");
        assert!(jobs[0].forget().await.unwrap());
        assert_eq!([succeed(&jobs[1]).await, succeed(&jobs[0]).await], ["done", "ran"], "{order:?}");
        world.clock.advance(HOUR);
        assert_eq!(succeed(&world.client.job("db").period("0 2 * * *").tz("UTC")).await, "done");
    }
}

#[tokio::test]
async fn one_schedule_runs_once_however_it_is_spelt() {
    let world = World::new();
    let spellings = ["0 * * * *", "hourly", "1h", "0 0 * * * ?", "0 0-23 * * *"];
    for first in spellings {
        assert_eq!(succeed(&world.client.job("db").period(first).tz("UTC")).await, "ran", "{first}");
        world.clock.advance(MINUTE);
        for other in spellings {
            assert_eq!(
                succeed(&world.client.job("db").period(other).tz("UTC")).await,
                "done",
                "{first}, {other}"
            );
        }
        world.clock.advance(HOUR - MINUTE);
    }
}

#[tokio::test]
async fn a_job_inside_a_run_of_the_same_period_in_another_zone_runs_every_night() {
    for (outer_zone, inner_zone) in [("Asia/Shanghai", "UTC"), ("UTC", "Asia/Shanghai")] {
        let world = World::new();
        world.clock.advance(18 * HOUR);
        let outer = world.client.job("x").period("daily").tz(outer_zone);
        let inner = world.other_client().job("x").period("daily").tz(inner_zone);
        for night in 0..4 {
            let ran = outer.run(async |run| {
                let inner = nested::inside(inner.clone(), run);
                Ok::<_, ()>([succeed(&inner).await, succeed(&inner).await])
            });
            let ran = ran.await.unwrap();
            assert!(
                matches!(ran, JobOutcome::Ran(Ok(["ran", "done"]))),
                "{outer_zone}, night {night}: {ran:?}"
            );
            world.clock.advance(DAY);
        }
    }
}

#[tokio::test]
async fn a_stored_marker_with_six_fields_as_its_key_counts_for_its_own_slot() {
    let world = World::new();
    let job = world.client.job("db").period("0 0 2 * * ?").tz("UTC");
    world.clock.advance(2 * HOUR);
    // 344ab8f8 took the expression for a key.
    let at_ms = world.clock.wall_micros() / 1000;
    let text =
        json!({"v": 1, "period": "0 0 2 * * ?", "tz": "UTC", "kind": "slot", "at_ms": at_ms}).to_string();
    let key = "0 0 2 * * ?".to_owned();
    let kind = MarkerKind::Once;
    let by = "old/1/a".to_owned();
    let marker = Marker { kind, name: name("db"), key, by, text, lasting: DAY + HOUR, age: Duration::ZERO };
    world.store.mark(&marker).await.unwrap();
    assert_eq!(succeed(&job).await, "done");
    for _ in 0..3 {
        world.clock.advance(DAY);
        assert_eq!([succeed(&job).await, succeed(&job).await], ["ran", "done"]);
    }
    assert_eq!(world.job().await.next_due, Some(world.clock.wall_micros() + 86_400_000_000));
}

/// `--once` and the configuration key `once` accept what [`leasehold::Job::period`] refuses.
#[test]
fn a_numeric_weekday_of_once_begins_a_period_on_the_days_of_both_numberings() {
    let clock = World::new().clock;
    let spec: OnceSpec = "0 0 0 * * 1".parse().unwrap();
    let zone = "UTC".parse().unwrap();
    let current_key = || spec.slot(clock.wall_micros(), &zone).key().to_owned();
    let mut first_days = Vec::new();
    // The clock starts on a Thursday.
    for day in ["Fri", "Sat", "Sun", "Mon", "Tue", "Wed", "Thu"] {
        let previous_key = current_key();
        clock.advance(DAY);
        if current_key() != previous_key {
            first_days.push(day);
        }
    }
    assert_eq!(first_days, ["Sun", "Mon"]);
}

#[tokio::test]
async fn a_numeric_weekday_among_six_fields_is_refused() {
    let world = World::new();
    let error =
        world.client.job("db").period("0 0 2 * * 1").run(async |_| Ok::<(), ()>(())).await.unwrap_err();
    assert!(error.help().unwrap().contains("MON"), "{error:?}");
    for period in ["0 0 2 * * MON-FRI", "0 0/15 * * * ?", "*/4 * * * * *", "0 0 2 ? * MON#2", "0 0 2 L * ?"] {
        let outcome = world
            .client
            .job(format!("job{}", period.len()))
            .period(period)
            .run(async |_| Ok::<(), ()>(()))
            .await;
        assert_eq!(label(&outcome.unwrap()), "ran", "{period}");
    }
}
