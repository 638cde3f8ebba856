//! The library's released metrics keep their names, types and labels.

use std::time::Duration;

use leasehold::{
    Error, Event, Leasehold, LostReason, Metrics, Observer as _, Op, Scheme, StoreError, StoreErrorKind,
};
use metrics_exporter_prometheus::PrometheusBuilder;

/// Asserts that the event counts once in a series. A histogram's series ends in `_count`.
#[track_caller]
fn assert_counts(event: &Event, metric: &str, labels: &str) {
    let recorder = PrometheusBuilder::new().build_recorder();
    metrics::with_local_recorder(&recorder, || {
        Metrics::new(Scheme::Memory).classes(|_| "c".into()).on(event)
    });
    let text = recorder.handle().render().replace('"', "");
    let prefix = format!("leasehold_{metric}{{");
    let found = text.lines().find_map(|line| line.strip_prefix(&prefix)?.strip_suffix("} 1"));
    for label in labels.split_whitespace().chain(["store=memory", "class=c"]) {
        assert!(found.is_some_and(|all| all.split(',').any(|one| one == label)), "{metric} {label}:\n{text}");
    }
}

#[tokio::test]
async fn released_metrics_remain() {
    let client = Leasehold::memory();
    let time = Duration::from_millis(1);
    let lease = client.lock("a").acquire().await.unwrap();
    let name = || lease.name().clone();
    let token = lease.token();
    let error = || Error::from(StoreError::new(StoreErrorKind::Unavailable, Op::Claim, "store"));

    let refused = |error| Event::NotAcquired { name: name(), waited: time, error };
    for (event, labels) in [
        (Event::Acquired { name: name(), token, waited: time, remaining: time }, "outcome=granted"),
        (refused(client.lock("a").attempt().await.unwrap_err()), "outcome=busy"),
        (refused(client.lock("a").acquire_within(time).await.unwrap_err()), "outcome=timed_out"),
        (refused(error()), "outcome=failed"),
    ] {
        assert_counts(&event, "acquire_total", labels);
        assert_counts(&event, "acquire_wait_seconds_count", labels);
    }

    let renewed = Event::Renewed { name: name(), token, left: time, remaining: time };
    assert_counts(&renewed, "renew_total", "outcome=kept");
    assert_counts(&renewed, "renew_left_seconds_count", "");
    let failed = Event::RenewalFailed { name: name(), token, error: error(), silent: time, remaining: time };
    assert_counts(&failed, "renew_total", "outcome=failed");
    assert_counts(&Event::Endangered { name: name(), token, remaining: time }, "endangered_total", "");

    let released = |handed_on| Event::Released { name: name(), token, held: time, handed_on };
    assert_counts(&released(false), "hold_seconds_count", "");
    assert_counts(&released(false), "release_total", "outcome=acknowledged");
    assert_counts(&released(true), "release_total", "outcome=handed_on");
    assert_counts(
        &Event::ReleaseFailed { name: name(), error: error() },
        "release_total",
        "outcome=unanswered",
    );

    assert_counts(&Event::WaitsForItself { name: name(), token, held: time }, "stuck_total", "kind=itself");
    assert_counts(&Event::WithoutStore { name: name(), error: error(), instead: None }, "open_run_total", "");

    for (reason, labels) in [
        (LostReason::Expired, "reason=expired"),
        (LostReason::Broken, "reason=broken"),
        (LostReason::Superseded, "reason=superseded"),
        (LostReason::StoreForgot, "reason=store_forgot"),
        (LostReason::HeldTooLong, "reason=held_too_long"),
        (LostReason::Released, "reason=other"),
    ] {
        assert_counts(&Event::Lost { name: name(), token, reason }, "lost_total", labels);
    }

    for op in
        [Op::Open, Op::Claim, Op::Wait, Op::Renew, Op::Release, Op::Inspect, Op::List, Op::Ledger, Op::Close]
    {
        let asked = Event::Asked { op, name: Some(name()), took: time, error: None };
        assert_counts(
            &asked,
            "store_request_seconds_count",
            &format!("op={op:?} outcome=done").to_lowercase(),
        );
    }
}
