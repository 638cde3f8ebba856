//! The list of jobs tells what has happened to a job's own work, whatever else runs under its name.

use std::time::Duration;

use leasehold::jobs;
use leasehold::jobs::list::{self, JobState, JobStatus};
use leasehold::{JobRun, Leasehold};

use super::schedule::Fleet;
use super::{HOUR, MINUTE, World, fail, name, succeed};

impl Fleet {
    pub(super) async fn status(&self) -> JobStatus {
        let client = self.sim.host("reader");
        self.sim.until(list::read_one(&client, &World::new().config, &name("report"))).await.unwrap().unwrap()
    }
}

fn period(job: &JobStatus) -> String {
    job.schedule.as_ref().unwrap().spec.period().to_string()
}

#[tokio::test]
async fn a_run_without_the_period_clears_no_failure_and_no_overdue_state() {
    let world = World::new();
    let daily = world.client.job("a").period("daily").overdue(26 * HOUR);
    let others =
        [world.client.job("a"), world.client.job("a").overdue(26 * HOUR), world.client.job("a").key("k")];
    assert_eq!(fail(&daily).await, "failed");
    for (later, state) in [(MINUTE, JobState::Failed), (27 * HOUR, JobState::Overdue)] {
        world.clock.advance(later);
        others[2].forget().await.unwrap();
        // More runs than a reader gets records of.
        for other in others.iter().chain([&others[0]; 40]) {
            assert_eq!(succeed(other).await, "ran");
            assert_eq!(world.job().await.state(), state);
        }
    }
    assert_eq!(succeed(&daily).await, "ran");
    world.clock.advance(MINUTE);
    assert_eq!(fail(&others[0]).await, "failed");
    assert_eq!(world.job().await.state(), JobState::Ok);
}

#[tokio::test]
async fn a_failure_outlasts_runs_of_another_period_until_it_is_repaired_or_its_period_ends() {
    for repair in [Some("daily"), Some("@daily"), None] {
        let world = World::new();
        let job = |period: &str| world.client.job("a").period(period).tz("UTC");
        world.clock.advance(20 * HOUR);
        fail(&job("daily")).await;
        world.clock.advance(MINUTE);
        fail(&job("hourly")).await;
        for _ in 0..3 {
            world.clock.advance(HOUR);
            assert_eq!(succeed(&job("hourly")).await, "ran");
            let status = world.job().await;
            assert_eq!((status.state(), status.failed_sibling.as_deref()), (JobState::Failed, Some("daily")));
        }
        match repair {
            Some(period) => assert_eq!(succeed(&job(period)).await, "ran"),
            None => world.clock.advance(HOUR),
        }
        assert_eq!(world.job().await.state(), JobState::Ok, "{repair:?}");
    }
}

#[tokio::test]
async fn only_a_scheduler_replaces_the_period_of_a_scheduler() {
    let fleet = Fleet::new().await;
    let job = |host: &str, period: &str| fleet.sim.host(host).job("report").period(period).tz("UTC");
    fleet.run(&[job("a", "0 1 * * *").overdue(26 * HOUR)], HOUR, async |_| Err("down")).await;
    assert_eq!(fleet.sim.until(succeed(&job("ops", "daily"))).await, "ran");
    let status = fleet.status().await;
    assert_eq!(period(&status), "0 1 * * *");
    assert_eq!(status.overdue_limit, Some(26 * HOUR));
    assert_eq!(status.state(), JobState::Failed);
    assert_eq!(fleet.succeed(job("a", "0 2 * * *"), HOUR).await, [(120, 1)]);
    let status = fleet.status().await;
    assert_eq!(period(&status), "0 2 * * *");
    assert_eq!(status.state(), JobState::Ok);
}

#[tokio::test]
async fn a_run_that_ends_after_an_edit_leaves_the_new_period_listed() {
    let fleet = Fleet::new().await;
    let job = |host: &str, period: &str| fleet.sim.host(host).job("report").period(period).tz("UTC");
    let work = async |_: &JobRun| {
        fleet.sim.sleep(5 * MINUTE).await;
        let edited = job("b", "0 5 * * *");
        tokio::select! {
            _ = edited.schedule(async |_| Ok::<(), &str>(())) => {}
            () = fleet.sim.sleep(5 * MINUTE) => {}
        }
        Ok(())
    };
    assert_eq!(fleet.run(&[job("a", "0 1 * * *")], 45 * MINUTE, work).await, [(60, 1)]);
    let status = fleet.status().await;
    assert_eq!(period(&status), "0 5 * * *");
    assert!(status.last_success.is_some());
}

#[tokio::test]
async fn two_schedules_of_one_name_do_not_hide_each_others_failures() {
    for failing in [60, 90] {
        let fleet = Fleet::new().await;
        fleet.sim.advance(5 * MINUTE).await;
        let job = |period: &str| fleet.sim.host("a").job("report").period(period).tz("UTC");
        let jobs = [job("0 1,3 * * *"), job("30 1,3 * * *"), job("0 2 * * *")];
        let work = async |run: &JobRun| {
            let minute =
                run.period_start().unwrap().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs() / 60;
            if minute % (24 * 60) == failing { Err("down") } else { Ok(()) }
        };
        assert_eq!(fleet.run(&jobs, 2 * HOUR, work).await.len(), 3);
        assert_eq!(fleet.status().await.state(), JobState::Failed, "{failing}");
        let client = fleet.sim.host("ops");
        let listed = fleet.sim.until(jobs::listed_periods(&client, &name("report"))).await.unwrap();
        assert_eq!(listed.periods[0].spec.period().to_string(), format!("{} 1,3 * * *", failing % 60));
        assert_eq!(fleet.run(&jobs, 2 * HOUR, work).await.len(), 2);
        assert_eq!(fleet.status().await.state(), JobState::Ok, "{failing}");
    }
}

#[tokio::test]
async fn a_cron_expression_in_two_zones_shows_for_as_long_as_hosts_differ() {
    let fleet = Fleet::new().await;
    let job = |host: &str, zone: &str| fleet.sim.host(host).job("report").period("0 2 * * *").tz(zone);
    fleet.run(&[job("a", "UTC"), job("b", "Etc/UTC")], MINUTE, async |_| Ok(())).await;
    assert_eq!(fleet.status().await.other_zone, None);
    fleet.run(&[job("a", "UTC"), job("b", "Asia/Tokyo")], 5 * HOUR, async |_| Ok(())).await;
    assert!(fleet.status().await.other_zone.is_some());
    fleet.succeed(job("a", "UTC"), 4 * HOUR).await;
    assert_eq!(fleet.status().await.other_zone, None);
}

#[tokio::test]
async fn a_period_that_a_fast_clock_has_run_early_is_not_due() {
    let fleet = Fleet::new().await;
    let host: Leasehold = fleet.sim.host("fast");
    host.clock().step_wall(2_000_000);
    fleet.succeed(host.job("report").period("hourly"), 31 * MINUTE).await;
    let status = fleet.status().await;
    assert_eq!(Duration::from_micros(status.next_due.unwrap() - status.at).as_secs() / 60, 59);
}
