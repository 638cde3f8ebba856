//! The connection handshake, which checks the server's role, identity and uptime.

use std::time::Duration;

use leasehold_core::{StoreErrorKind, fault};

use super::Link;
use super::connection::Live;
use crate::error::{Fail, Result};
use crate::schema::reply::{Answer, text};
use crate::schema::script::MEMBERS;

/// Fields from `INFO server`.
#[derive(Debug, Default)]
struct Told {
    /// The id of the server process.
    run_id: Option<String>,
    /// The time since the server started.
    uptime: Option<Duration>,
}

impl Link {
    /// Identifies the server and rejects it if it must not be used for leases. Returns its `run_id`.
    pub(super) async fn greet(&self, live: &mut Live) -> Result<Option<String>> {
        let door = live.at.door.clone();
        // A server may reject the client, or disconnect it, only at the first request.
        let first = |fail: Fail| door.failed(fail);
        self.refuse_replicas(live).await.map_err(first)?;
        let Told { run_id, uptime } = self.ask_itself(live).await.map_err(first)?;
        if let Some((quorum, run_id)) = self.quorum.as_ref().zip(run_id.as_ref()) {
            quorum.meet(&self.label, run_id).map_err(Fail::not_sent)?;
        }
        self.agree(live).await.map_err(Fail::not_sent)?;
        if !self.restart_delay.is_zero() {
            let Some(uptime) = uptime else {
                return Err(Fail::new(
                    StoreErrorKind::Denied,
                    "restart_delay= needs to know when the server was started",
                )
                .help("grant this user the +info permission"));
            };
            // Uptime is reported in whole seconds and can be up to one second too high.
            let left = (self.restart_delay + Duration::from_secs(1)).saturating_sub(uptime);
            live.shut_until = (!left.is_zero()).then(|| self.clock.now().after(left));
        }
        Ok(run_id)
    }

    async fn refuse_replicas(&self, live: &Live) -> Result<()> {
        let mut answer = match self.call_on(live, &redis::cmd("ROLE")).await {
            Ok(value) => Answer::new(value)?,
            // Without permission for `ROLE`, the first write detects a replica.
            Err(fail) if fail.is("NOPERM") => return Ok(()),
            Err(fail) => return Err(fail),
        };
        let what = match answer.text()?.as_str() {
            "master" => return Ok(()),
            "slave" if fault!("sentinel_trusts_role") => return Ok(()),
            "slave" => format!("a replica of {}:{}", answer.text()?, answer.natural()?),
            role => format!("not a master: its role is {role}"),
        };
        self.doubts.replaced.notify_one();
        Err(live
            .at
            .told(Fail::new(StoreErrorKind::Unavailable, format!("this server is {what}")).word("READONLY"))
            .help("use the master's address in the URL, or use redis+sentinel: to find it"))
    }

    async fn ask_itself(&self, live: &Live) -> Result<Told> {
        match self.call_on(live, redis::cmd("INFO").arg("server")).await {
            Ok(value) => {
                let told = text(value)?;
                let line = |start| told.lines().find_map(|line| line.strip_prefix(start)).map(str::trim);
                let uptime = line("uptime_in_seconds:").and_then(|seconds| seconds.parse().ok());
                Ok(Told {
                    run_id: line("run_id:").map(str::to_owned),
                    uptime: uptime.map(Duration::from_secs),
                })
            }
            Err(fail) if fail.is("NOPERM") => Ok(Told::default()),
            Err(fail) => Err(fail),
        }
    }

    /// Compares this client's quorum node list with those of other clients. A server that cannot store the
    /// list, for lack of permissions or memory, can still be used for locks.
    async fn agree(&self, live: &Live) -> Result<()> {
        let Some(quorum) = &self.quorum else { return Ok(()) };
        let (keys, words) = quorum.words();
        match self.run_on(live, &MEMBERS, &MEMBERS.call_with(&keys, &words)).await {
            Ok(told) => quorum.hear(&self.label, told),
            Err(fail) if fail.outcome_unknown() => Err(fail),
            Err(_) => Ok(()),
        }
    }

    /// Returns an error if the server started less than `restart_delay` ago.
    pub(crate) fn may_grant(&self, live: &Live) -> Result<()> {
        if fault!("redis_grants_at_once") {
            return Ok(());
        }
        let left = live.shut_until.map_or(Duration::ZERO, |end| end.since(self.clock.now()));
        if left.is_zero() {
            return Ok(());
        }
        let message = format!(
            "the server started recently and may have lost held locks: nothing is granted for another \
             {left:.1?} (restart_delay={:?})",
            self.restart_delay,
        );
        Err(Fail::new(StoreErrorKind::Unavailable, message).help(
            "wait for earlier leases to expire; use restart_delay=0s only if the server syncs every \
                 write to disk (appendfsync always)",
        ))
    }
}
