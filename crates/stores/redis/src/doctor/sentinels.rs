//! Checks whether there are enough sentinels and replicas for a failover.

use leasehold_core::{Check, Code};

use crate::conn::sentinel::SentinelClient;
use crate::conn::sentinel::survey::MasterInfo;

const NAME: &str = "sentinels";

/// Checks whether a replica can take over if the master fails.
pub(super) async fn check(sentinel_client: &SentinelClient) -> Check {
    let (infos, silent) = sentinel_client.survey().await;
    evaluate(&infos, &silent)
}

fn evaluate(infos: &[MasterInfo], silent: &[String]) -> Check {
    let listed = infos.len() + silent.len();
    let max = |field: fn(&MasterInfo) -> u32| infos.iter().map(field).max();
    let (Some(quorum), Some(others), Some(replicas)) =
        (max(|info| info.quorum), max(|info| info.others), max(|info| info.replicas))
    else {
        let says = "cannot check: no sentinel reports more than the master's address";
        return Check::unknown(NAME, says, "run: redis-cli -p 26379 SENTINEL MASTERS");
    };
    let total = others + 1;
    let warn = |says: String, fix: &str| Check::warning(NAME, Code::FAILOVER, says, fix);
    if quorum > total {
        let says = format!(
            "{quorum} of {total} sentinels must agree that the master is down: failover is impossible"
        );
        return Check::failed(NAME, Code::FAILOVER, says, "SENTINEL SET name quorum 2   (of three)");
    }
    if replicas == 0 {
        let says =
            "the master has no replica: failover is impossible, so locks are unavailable while it is down"
                .to_owned();
        return warn(says, "add two replicas, each on a separate machine");
    }
    if total < 3 {
        let says = format!("there are {total} sentinels: if one is down, failover is impossible");
        return warn(says, "run three sentinels, each on a separate machine");
    }
    if !silent.is_empty() {
        let says =
            format!("{} of {listed} sentinels respond; no response from {}", infos.len(), silent.join(", "));
        return warn(says, "restore them: a failover needs a majority of the sentinels");
    }
    if listed < 3 {
        let says = format!(
            "the URL lists {listed} of {total} sentinels: if those are down, the master cannot be found"
        );
        return warn(says, "list all sentinels in the URL");
    }
    let replicas = if replicas == 1 { "1 replica".to_owned() } else { format!("{replicas} replicas") };
    Check::ok(
        NAME,
        format!("{listed} of {listed} respond, {quorum} must agree that the master is down; {replicas}"),
    )
}

#[cfg(test)]
mod tests {
    use leasehold_core::Health;

    use super::*;

    #[test]
    fn reports_obstacles_to_failover() {
        let all = |quorum, others, replicas| vec![MasterInfo { quorum, others, replicas }; 3];
        let two = || all(2, 2, 2)[..2].to_vec();
        for (infos, silent, health, says) in [
            (
                all(2, 2, 2),
                vec![],
                Health::Ok,
                "3 of 3 respond, 2 must agree that the master is down; 2 replicas",
            ),
            (all(4, 2, 2), vec![], Health::Failed, "4 of 3 sentinels"),
            (all(2, 2, 0), vec![], Health::Warning, "no replica"),
            (all(1, 1, 1)[..2].to_vec(), vec![], Health::Warning, "there are 2 sentinels"),
            (
                two(),
                vec!["s3:26379".to_owned()],
                Health::Warning,
                "2 of 3 sentinels respond; no response from s3:26379",
            ),
            (two(), vec![], Health::Warning, "the URL lists 2 of 3"),
            (vec![], vec!["s1:1".to_owned()], Health::Unknown, "cannot check"),
        ] {
            let check = evaluate(&infos, &silent);
            assert_eq!(check.health, health, "{says}");
            assert!(check.says.contains(says), "{}", check.says);
            assert_eq!(check.fix.is_some(), health != Health::Ok, "{says}");
        }
    }
}
