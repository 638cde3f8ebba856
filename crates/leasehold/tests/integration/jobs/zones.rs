//! Periods at their edges: an HTTP request that now takes its zone from a rule, and a run that starts early.

use std::time::Duration;

use leasehold::Token;
use leasehold::jobs::{
    Attempt, HeldLease, JobOptions, JobSettings, Refusal, Remedy, Rules, RunEnd, Runner, WorkResult,
};

use super::{DAY, HOUR, World, name};

struct NoLease;

impl HeldLease for NoLease {
    async fn release_with(&self, _cooldown: Option<(Duration, String)>) -> leasehold::Result<()> {
        Ok(())
    }
}

impl World {
    fn daily(&self, tz: Option<&str>) -> Attempt {
        let options = JobOptions {
            once: "daily".parse().ok(),
            tz: tz.map(|tz| tz.parse().unwrap()),
            ..JobOptions::default()
        };
        let settings = JobSettings::resolve(options, &self.config.lock("a"), Rules::Http).unwrap();
        Attempt::new(name("a"), Vec::new(), settings, self.clock.wall_micros())
    }

    /// Returns whether the job ran. Another server finishes it.
    async fn runs(&self, attempt: Attempt) -> bool {
        if attempt.check(&self.client).await.unwrap().is_some() {
            return false;
        }
        let attempt =
            attempt.save().restore(&name("a"), Vec::new(), &self.config.lock("a"), Rules::Http).unwrap();
        let runner = Runner {
            owner: self.client.owner(),
            token: Token::new(self.clock.wall_micros()).unwrap(),
            retry_for: Duration::ZERO,
        };
        let end = RunEnd::new(WorkResult::Succeeded, Duration::ZERO);
        let finished = attempt.finish(&self.client, runner, &end, &NoLease).await;
        assert!(finished.marked.unwrap() && finished.warning.is_none());
        true
    }
}

#[tokio::test]
async fn a_marker_from_utc_counts_for_the_local_day_on_which_it_was_written() {
    // 8:00 in Sydney is the day before in UTC, and 20:00 in Los Angeles is the day after.
    for (zone, hour_in_utc) in [("Australia/Sydney", 21), ("America/Los_Angeles", 4)] {
        let world = World::configured(&format!("[run]\ntz = '{zone}'"));
        world.clock.advance(hour_in_utc * HOUR);
        assert!(world.runs(world.daily(Some("UTC"))).await);
        for day in 0..3 {
            assert_eq!(world.runs(world.daily(None)).await, day > 0, "{zone}, day {day}");
            assert!(!world.runs(world.daily(None)).await, "{zone}, day {day}");
            world.clock.advance(DAY);
        }
    }
}

#[tokio::test]
async fn a_skip_just_before_the_next_period_is_suspect() {
    for (ran_at, early, is_suspect) in [(0, 3, true), (0, 60, false), (12, 3, false)] {
        let world = World::new();
        world.clock.advance(ran_at * HOUR);
        assert!(world.runs(world.daily(None)).await);
        world.clock.advance(DAY - ran_at * HOUR - Duration::from_secs(early));
        let attempt = world.daily(None);
        let Some(Refusal::Done(marker)) = attempt.check(&world.client).await.unwrap() else {
            panic!("it is done")
        };
        let warning = attempt.skip_warning(&marker, world.clock.wall_micros());
        assert_eq!(matches!(warning, Some((_, Remedy::Tolerance))), is_suspect, "{ran_at} {early}");
    }
}
