//! What the primary has last reported of its replica set. Its `hello` needs no permission.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_adapter::Failure;
use leasehold_core::StoreErrorKind;
use leasehold_core::poison::IgnorePoison as _;
use mongodb::bson::Document;
use mongodb::options::ServerAddress;

/// With MongoDB's defaults, writes stop for about 19 s if the primary hangs.
const FAILOVER_TTL: Duration = Duration::from_secs(60);
/// A majority that has acknowledged a write within this many milliseconds is not the cause of a timeout.
const MAX_SILENCE: i64 = 1000;

/// The last report of a primary or router. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Members(Arc<Mutex<Option<Report>>>);

#[derive(Debug)]
struct Report {
    primary: ServerAddress,
    can_fail_over: bool,
    has_arbiter: bool,
    awaits_majority: bool,
}

impl Members {
    /// Records a server's response to a heartbeat, or with `None` that it has failed.
    pub(crate) fn record(&self, address: &ServerAddress, hello: Option<&Document>) {
        let mut report = self.0.lock().ignore_poison();
        let Some(hello) = hello.filter(|hello| takes_writes(hello)) else {
            report.iter_mut().filter(|it| it.primary == *address).for_each(|it| it.awaits_majority = false);
            return;
        };
        let count = |field| hello.get_array(field).map_or(0, Vec::len);
        *report = Some(Report {
            primary: address.clone(),
            // A router does not describe its shards.
            can_fail_over: count("hosts") > 1 || hello.get_str("msg").is_ok_and(|kind| kind == "isdbgrid"),
            has_arbiter: count("arbiters") > 0,
            awaits_majority: count("hosts") + count("passives") > 1 && awaits_majority(hello) == Some(true),
        });
    }

    /// Returns `None` only once the server has shown that no other can replace it.
    pub(crate) fn failover_ttl(&self) -> Option<Duration> {
        self.0
            .lock()
            .ignore_poison()
            .as_ref()
            .is_none_or(|report| report.can_fail_over)
            .then_some(FAILOVER_TTL)
    }

    /// Returns the cause of a timeout, if the primary is up and its writes lack a majority.
    pub(crate) fn timeout_cause(&self) -> Option<Failure> {
        let has_arbiter = self.0.lock().ignore_poison().as_ref().filter(|it| it.awaits_majority)?.has_arbiter;
        let cause = "the primary is up, but no majority acknowledges its writes: a secondary is down or lags";
        Some(if has_arbiter {
            Failure::new(StoreErrorKind::Unavailable, format!("{cause}, and an arbiter does not count")).help(
                "start the secondary, or set its votes and priority to 0 with rs.reconfig() until it is back; \
                 three members with data avoid this",
            )
        } else {
            Failure::new(StoreErrorKind::Unavailable, cause).help("check the secondaries: rs.status()")
        })
    }
}

/// Returns whether the server is a primary, a standalone server or a router.
pub(crate) fn takes_writes(hello: &Document) -> bool {
    ["isWritablePrimary", "ismaster"].into_iter().any(|field| hello.get_bool(field).is_ok_and(|is| is))
}

fn awaits_majority(hello: &Document) -> Option<bool> {
    let last = hello.get_document("lastWrite").ok()?;
    let now = hello.get_datetime("localTime").ok()?.timestamp_millis();
    let acknowledged = last.get_datetime("majorityWriteDate").ok()?.timestamp_millis();
    Some(last.get("opTime")? != last.get("majorityOpTime")? && now.saturating_sub(acknowledged) > MAX_SILENCE)
}

#[cfg(test)]
mod tests {
    use mongodb::bson::{DateTime, doc};

    use super::*;

    fn address(host: &str) -> ServerAddress {
        ServerAddress::parse(host).unwrap()
    }

    /// Returns the `hello` of a primary at write 7, whose majority has acknowledged this write this many seconds ago.
    fn primary(acknowledged: i32, seconds: i64) -> Document {
        let last =
            doc! {"opTime": 7, "majorityOpTime": acknowledged, "majorityWriteDate": DateTime::from_millis(0)};
        let now = DateTime::from_millis(seconds * 1000);
        doc! {"ismaster": true, "hosts": ["a", "b"], "arbiters": ["c"], "lastWrite": last, "localTime": now}
    }

    #[test]
    fn a_timeout_is_blamed_on_the_secondary_only_while_the_primary_waits_for_it() {
        let members = Members::default();
        for healthy in [primary(7, 9), primary(6, 1)] {
            members.record(&address("a"), Some(&healthy));
            assert!(members.timeout_cause().is_none());
        }
        members.record(&address("a"), Some(&primary(6, 2)));
        members.record(&address("b"), None);
        assert!(members.timeout_cause().unwrap().message().ends_with("an arbiter does not count"));
        members.record(&address("a"), None);
        assert!(members.timeout_cause().is_none());
    }

    #[test]
    fn only_a_server_that_no_other_can_replace_needs_no_longer_ttl() {
        let members = Members::default();
        assert_eq!(members.failover_ttl(), Some(FAILOVER_TTL));
        for (hello, can_fail_over) in [
            (doc! {"ismaster": true}, false),
            (primary(7, 0), true),
            (doc! {"ismaster": true, "hosts": ["a"]}, false),
            (doc! {"ismaster": true, "msg": "isdbgrid"}, true),
        ] {
            members.record(&address("a"), Some(&hello));
            assert_eq!(members.failover_ttl().is_some(), can_fail_over, "{hello}");
        }
    }
}
