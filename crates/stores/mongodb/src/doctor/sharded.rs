//! Health checks of a sharded cluster: its routers, and whether one clock decides.

use std::time::Duration;

use leasehold_core::{Check, Clock, Code};
use mongodb::bson::doc;

use crate::conn::{Router, Server};

/// How long to wait for the other routers, once one has responded.
const ROUTER_WINDOW: Duration = Duration::from_millis(500);
/// How far a router's clock may be from the shard's, beyond the error of the measurement.
const MAX_SKEW: Duration = Duration::from_millis(500);

pub(super) async fn checkup(server: &Server) -> Vec<Check> {
    let (routers, shards) = tokio::join!(routers(server), shards(server));
    routers.into_iter().chain(shards).collect()
}

async fn routers(server: &Server) -> Vec<Check> {
    // A load balancer hides its routers.
    let Some((routers, all)) = server.routers(ROUTER_WINDOW).await else {
        return vec![Check::ok("members", "a sharded cluster")];
    };
    let message = format!("a sharded cluster; {} of {all} routers respond", routers.len());
    let members = if routers.len() < all {
        Check::warning("members", Code::FAILOVER, message, "restart the others, or remove them from the URL")
    } else {
        Check::ok("members", message)
    };
    [members].into_iter().chain(clocks(server, &routers).await).collect()
}

/// Compares the routers' clocks with the shard's, unless that cannot be read.
async fn clocks(server: &Server, routers: &[Router]) -> Option<Check> {
    const NAME: &str = "router_clocks";
    let clock = Clock::system();
    let sent = clock.now();
    let shard = server.shard_time().await.ok()??;
    let shard_offset = i128::from(shard.as_micros()) - i128::from(clock.wall_micros());
    let uncertainty = clock.now().since(sent);
    let skewed = routers.iter().filter_map(|router| {
        let ahead = router.offset - shard_offset;
        let skew = Duration::from_micros(u64::try_from(ahead.unsigned_abs()).unwrap_or(u64::MAX));
        let direction = if ahead > 0 { "ahead of" } else { "behind" };
        (skew > MAX_SKEW + uncertainty + router.round_trip)
            .then(|| format!("the router {} is {skew:.1?} {direction} the shard", router.address))
    });
    let skewed = skewed.collect::<Vec<_>>().join("; ");
    Some(if skewed.is_empty() {
        Check::ok(NAME, "the routers' clocks agree with the shard's, which decides expiry")
    } else {
        let fix = "synchronize the servers' clocks with NTP; Leasehold 0.1.2 reads a router's clock, \
                   so a client of that version can become a second holder";
        Check::warning(NAME, Code::CLOCKS, skewed, fix)
    })
}

/// Checks that the collection is on one shard, unless the server does not say.
async fn shards(server: &Server) -> Option<Check> {
    const NAME: &str = "shards";
    let namespace = server.collection.namespace();
    let command = doc! {"explain": {"find": namespace.coll.as_str()}, "verbosity": "queryPlanner"};
    let reply = server.client.database(&namespace.db).run_command(command).await.ok()?;
    let plan = reply.get_document("queryPlanner").ok()?.get_document("winningPlan").ok()?;
    Some(match plan.get_array("shards").ok()?.len() {
        0 | 1 => Check::ok(NAME, format!("{namespace} is on one shard")),
        count => Check::warning(
            NAME,
            Code::CLOCKS,
            format!("{namespace} is spread over {count} shards, so leases end early if their clocks differ"),
            format!("keep it on one shard: sh.unshardCollection(\"{namespace}\")"),
        ),
    })
}
