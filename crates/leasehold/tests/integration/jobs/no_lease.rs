//! A front end whose claims always succeed, and hold nothing in the store.

use std::time::Duration;

use leasehold::jobs::{
    Begun, Claimant, Conditions, Grant, Halt, HeldLease, Requested, RunSpec, Runner, Terms, Warning,
};
use leasehold::{Error, Lost, Result, Token};

use super::{MINUTE, World};

pub(super) struct NoLease(pub(super) Runner);

impl World {
    pub(super) async fn begin_without_lease(&self, spec: RunSpec) -> Begun<Runner, ()> {
        self.begin_with_token(spec, Token::new(self.clock.wall_micros()).unwrap()).await
    }

    pub(super) async fn begin_with_token(&self, spec: RunSpec, token: Token) -> Begun<Runner, ()> {
        let claimant = NoLease(Runner::of(&self.client, token, Duration::ZERO));
        let conditions = Conditions::new(self.client.clock().now(), MINUTE);
        let begun = Requested::new(spec).begin(&self.client, &claimant, conditions).await;
        // The start is written in the background, before this request. Other clients see it only then.
        self.client.inspect("a").await.unwrap();
        begun
    }
}

impl Claimant for NoLease {
    type Lease = Runner;
    type Stop = ();

    async fn take_lease(&self, _terms: &Terms<'_>) -> Result<Runner, Halt<()>> {
        Ok(self.0.clone())
    }

    fn grant(&self, runner: &Runner) -> Grant {
        Grant { runner: runner.clone(), held_for: None }
    }

    fn check(&self, _runner: &Runner) -> Result<(), Lost> {
        Ok(())
    }

    async fn hand_over(&self, _runner: &mut Runner) -> Result<()> {
        Ok(())
    }

    async fn give_back(&self, _runner: Runner, _error: Option<&Error>) {}

    fn abandon(&self, runner: Runner) -> Box<dyn Send> {
        Box::new(runner)
    }

    fn warn(&self, warning: Warning) {
        panic!("{warning}");
    }
}

impl HeldLease for NoLease {
    async fn release_with(&self, _cooldown: Option<(Duration, String)>) -> Result<()> {
        Ok(())
    }
}
