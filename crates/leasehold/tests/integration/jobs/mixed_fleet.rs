//! An older version reads every fact of an entry, and what it writes is judged by its own rules.

use std::time::Duration;

use leasehold::jobs::list::{self, RetireReason};
use leasehold::{Marker, MarkerKind, Store as _};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::timeline::Run::{Fails, Hangs};
use super::timeline::{OK, Timeline};
use super::{DAY, HOUR, MINUTE, World, name};

/// The text of an entry's marker in release a41cfafe. The parts that have not changed since stay unparsed.
#[derive(Debug, Serialize, Deserialize)]
struct OldDated {
    #[serde(flatten)]
    fact: OldFact,
    ago_ms: u64,
    #[serde(default)]
    replaces: Vec<String>,
    namespace: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "fact", rename_all = "snake_case")]
enum OldFact {
    Known(OldDefinition),
    Started { host: String, run: Option<Value> },
    Withdrawn,
    Succeeded(OldEnd),
    Failed(OldEnd),
    Retired,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "it is a released format")]
struct OldDefinition {
    period: Option<String>,
    tz: Option<String>,
    tolerance_ms: u64,
    overdue_ms: Option<u64>,
    ignores_pauses: bool,
    is_inferred: bool,
    is_scheduled: bool,
    records_slots: bool,
    overlaps: bool,
    other_tz: Option<String>,
    firings: Option<(String, String)>,
    origin: Option<String>,
    edited_at_ms: Option<u64>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct OldEnd {
    host: String,
    ms: u64,
    reason: Option<String>,
    retry_within_ms: Option<u64>,
    days: Value,
    sibling: Option<String>,
    undone: Option<Value>,
}

impl Timeline {
    async fn facts(&self) -> Vec<Marker> {
        let store = self.fleet.sim.faults(&self.fleet.sim.host("old"));
        store.ledger().unwrap().markers(MarkerKind::Job, &name("report")).await.unwrap()
    }

    /// Replaces each fact with what that release would have written, and returns the kinds of the facts.
    async fn rewrite_as_older_version(&self) -> Vec<String> {
        let store = self.fleet.sim.faults(&self.fleet.sim.host("old"));
        let ledger = store.ledger().unwrap();
        let mut kinds = Vec::new();
        for marker in self.facts().await.into_iter().rev() {
            let mut old: OldDated = serde_json::from_str(&marker.text).unwrap();
            old.ago_ms += leasehold::history::millis(marker.age);
            let text = serde_json::json!(old);
            kinds.push(text["fact"].as_str().unwrap().to_owned());
            ledger.unmark(marker.kind, &marker.name, &marker.key).await.unwrap();
            ledger.mark(&Marker { text: text.to_string(), age: Duration::ZERO, ..marker }).await.unwrap();
        }
        kinds.sort();
        kinds.dedup();
        kinds
    }

    async fn definition_key(&self) -> String {
        self.facts().await.into_iter().find(|marker| marker.text.contains(r#""fact":"known""#)).unwrap().key
    }

    async fn retire_reason(&self) -> RetireReason {
        list::retirements(&self.fleet.sim.host("ops"), &[name("report")]).await.unwrap()[0].reason
    }
}

#[tokio::test]
async fn an_older_version_reads_every_fact_and_neither_counts_failures_nor_gives_reasons() {
    let timeline = Timeline::new().await;
    let job = timeline.job("2-59/5 * * * *").at_most(HOUR).at_least(MINUTE);
    timeline.run(job, 14 * MINUTE, &[OK, Fails]).await;
    assert_eq!(timeline.last().failures_in_a_row(), Some(2));
    assert_eq!(timeline.rewrite_as_older_version().await, ["failed", "known", "started", "succeeded"]);
    let job = timeline.fleet.status().await;
    assert_eq!((job.has_failed(), job.failures_in_a_row()), (true, None));

    list::retire(&timeline.fleet.sim.host("ops"), &World::new().config, &name("report")).await.unwrap();
    assert_eq!(timeline.retire_reason().await, RetireReason::Operator);
    assert_eq!(timeline.rewrite_as_older_version().await, ["retired"]);
    assert_eq!(timeline.retire_reason().await, RetireReason::Unknown);
}

#[tokio::test]
async fn the_firings_of_an_older_scheduler_are_missed_only_after_a_whole_period() {
    let timeline = Timeline::new().await;
    timeline.run(timeline.job("0,35 * * * *"), 10 * MINUTE, &[OK]).await;
    timeline.rewrite_as_older_version().await;
    timeline.idle(HOUR).await;
    assert_eq!(timeline.changes(), ["01:35 missed 01:00"]);
}

#[tokio::test]
async fn the_run_of_an_older_scheduler_does_not_hang_because_its_time_limit_is_unknown() {
    let timeline = Timeline::new().await;
    timeline.run(timeline.job("35 0 * * *"), 10 * MINUTE, &[OK]).await;
    timeline.fleet.sim.advance(DAY - 10 * MINUTE).await;
    let downgrade = async {
        timeline.fleet.sim.sleep(6 * MINUTE).await;
        timeline.rewrite_as_older_version().await;
    };
    tokio::join!(timeline.run(timeline.job("35 0 * * *").ttl(HOUR), 2 * HOUR, &[Hangs]), downgrade);
    assert_eq!(timeline.changes(), [""; 0]);
}

#[tokio::test]
async fn hosts_with_different_limits_do_not_rewrite_the_definition() {
    let timeline = Timeline::new().await;
    timeline.run(timeline.job("*/20 * * * *"), MINUTE, &[OK]).await;
    let first = timeline.definition_key().await;
    for limit in [MINUTE, HOUR, MINUTE] {
        timeline.run(timeline.job("*/20 * * * *").at_most(limit), 20 * MINUTE, &[OK]).await;
    }
    assert_eq!(timeline.definition_key().await, first);
}

#[tokio::test]
async fn a_rewritten_definition_does_not_forget_a_firing_that_is_due() {
    let timeline = Timeline::new().await;
    timeline.fleet.register_line_with("0 2 * * *", |_| {}).await;
    let first = timeline.definition_key().await;
    let other = timeline.fleet.sim.host("other");
    let _lease = other.lock("report").ttl(HOUR).acquire().await.unwrap();
    timeline.idle(35 * MINUTE).await;
    timeline.fleet.register_line_with("0 2 * * *", |settings| settings.overdue = Some(2 * DAY)).await;
    assert_ne!(timeline.definition_key().await, first);
    timeline.idle(10 * MINUTE).await;
    assert_eq!(timeline.changes(), ["01:10 blocked"]);
}
