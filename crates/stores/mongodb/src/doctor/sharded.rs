//! Health checks of a sharded cluster: its routers, and whether one clock decides.

use std::time::Duration;

use leasehold_core::{Check, Code};
use mongodb::bson::doc;

use crate::conn::Server;

/// How long to wait for the other routers, once one has responded.
const ROUTER_WINDOW: Duration = Duration::from_millis(500);

pub(super) async fn checkup(server: &Server) -> Vec<Check> {
    let (routers, shards) = tokio::join!(routers(server), shards(server));
    [routers].into_iter().chain(shards).collect()
}

async fn routers(server: &Server) -> Check {
    // A load balancer hides its routers.
    let Some((responding, all)) = server.routers(ROUTER_WINDOW).await else {
        return Check::ok("members", "a sharded cluster");
    };
    let message = format!("a sharded cluster; {responding} of {all} routers respond");
    if responding < all {
        Check::warning("members", Code::FAILOVER, message, "restart the others, or remove them from the URL")
    } else {
        Check::ok("members", message)
    }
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
