//! A scheduler's run that lasts too long is reported, even if it blocks no firing.

use std::future::pending;

use leasehold::jobs::list::{HangLimit, JobState};

use super::timeline::Run::{Fails, Hangs, Succeeds};
use super::timeline::{OK, Timeline};
use super::{DAY, HOUR, MINUTE};

const NIGHTLY: &str = "35 0 * * *";
const NONE: [&str; 0] = [];

impl Timeline {
    /// Runs the nightly job once for each of these many minutes, each a day after the last, without a sample.
    async fn succeed_nightly(&self, minutes: &[u32]) {
        let sim = &self.fleet.sim;
        for minutes in minutes {
            let work = async |_: &_| {
                sim.sleep(*minutes * MINUTE).await;
                Ok(())
            };
            let time = (minutes + 6) * MINUTE;
            assert_eq!(self.fleet.run(&[self.job(NIGHTLY).ttl(HOUR)], time, work).await.len(), 1);
            sim.advance(DAY - time).await;
        }
    }
}

#[tokio::test]
async fn a_run_hangs_after_an_hour_and_four_times_the_longest_recent_success() {
    let long_ago = [[30].as_slice(), &[1; 12]].concat();
    for (minutes, expected) in [(vec![1], "01:35 hung"), (long_ago, "02:35 hung")] {
        let timeline = Timeline::new().await;
        timeline.succeed_nightly(&minutes).await;
        timeline.run(timeline.job(NIGHTLY).ttl(HOUR), 130 * MINUTE, &[Hangs]).await;
        assert_eq!(timeline.changes(), [expected]);
        let job = timeline.last();
        assert_eq!((job.state(), job.has_missed()), (JobState::Late, true));
        assert_eq!(job.hung_run().unwrap().limit, HangLimit::LongestSuccess(minutes[0] * MINUTE));
    }
}

#[tokio::test]
async fn the_success_of_a_slow_run_ends_its_alert() {
    let timeline = Timeline::new().await;
    timeline.succeed_nightly(&[1]).await;
    timeline.run(timeline.job(NIGHTLY).ttl(HOUR), 90 * MINUTE, &[Succeeds(70 * MINUTE)]).await;
    assert_eq!(timeline.changes(), ["01:35 hung", "01:45 ok"]);
}

#[tokio::test]
async fn a_retry_may_hang_too() {
    let timeline = Timeline::new().await;
    timeline.succeed_nightly(&[1]).await;
    let job = timeline.job(NIGHTLY).retries(1).retry_delay(MINUTE / 60);
    timeline.run(job, 70 * MINUTE, &[Fails, Hangs]).await;
    assert_eq!(timeline.changes(), ["01:35 hung"]);
}

#[tokio::test]
async fn a_first_run_is_not_judged_and_a_time_limit_replaces_the_estimate() {
    let timeline = Timeline::new().await;
    timeline.run(timeline.job(NIGHTLY).ttl(HOUR), 2 * HOUR, &[Hangs]).await;
    assert_eq!(timeline.changes(), NONE);

    let timeline = Timeline::new().await;
    timeline.succeed_nightly(&[1]).await;
    timeline.run(timeline.job(NIGHTLY).ttl(HOUR).at_most(3 * HOUR), 2 * HOUR, &[Hangs]).await;
    assert_eq!(timeline.changes(), NONE);
}

#[tokio::test]
async fn a_frozen_run_hangs_a_minute_after_its_time_limit() {
    let timeline = Timeline::new().await;
    let host = timeline.fleet.sim.host("frozen");
    let job = host.job("report").period(NIGHTLY).tz("UTC").ttl(HOUR).at_most(5 * MINUTE);
    let freeze = async {
        timeline.fleet.sim.sleep(6 * MINUTE).await;
        timeline.fleet.sim.freeze(&host);
    };
    tokio::join!(timeline.run(job, 15 * MINUTE, &[Hangs]), freeze);
    assert_eq!(timeline.changes(), ["00:41 hung"]);
    assert_eq!(timeline.last().hung_run().unwrap().limit, HangLimit::AtMost(5 * MINUTE));
}

#[tokio::test]
async fn a_run_without_a_scheduler_never_hangs() {
    let timeline = Timeline::new().await;
    let sim = &timeline.fleet.sim;
    timeline.run(timeline.job(NIGHTLY), 10 * MINUTE, &[OK]).await;
    sim.advance(DAY - 5 * MINUTE).await;
    let job = timeline.job(NIGHTLY).ttl(HOUR);
    let by_hand = async {
        tokio::select! {
            ended = job.run(async |_| pending::<Result<(), ()>>().await) => panic!("{ended:?}"),
            () = sim.sleep(2 * HOUR) => {}
        }
    };
    timeline.during(sim.until(by_hand)).await;
    assert!(timeline.last().running.is_some());
    assert_eq!(timeline.changes(), NONE);
}
