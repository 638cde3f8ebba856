//! The notification listener: a dedicated connection that runs `LISTEN`.

use std::sync::Arc;
use std::time::Duration;

use leasehold_sql::{Connection as _, Failure, ListenCallback, Result};
use tokio::time::timeout;

use crate::conn::Connector;

/// How long the connection may be quiet before it is tested. A proxy that has stopped forwarding still answers TCP's
/// keepalive probes.
const MAX_QUIET: Duration = Duration::from_secs(10);

/// Listens on a channel of the primary until the connection closes or goes silent.
pub(crate) async fn listen(
    connector: &Arc<Connector>,
    channel: &str,
    callback: ListenCallback<'_>,
) -> Result<()> {
    let settings = &connector.settings;
    let subscribe = async {
        let mut conn = connector.connect().await?;
        conn.run(&[format!("LISTEN \"{channel}\"").as_str().into()]).await?;
        Ok::<_, Failure>(conn)
    };
    let subscribed = connector.pace.within(settings.connect_timeout + settings.timeout, subscribe).await;
    let silent = || Failure::disconnected("the server does not respond to the listener");
    let mut conn = subscribed.map_err(|_| silent())??;
    conn.close_in_order_on_drop();
    let mut payloads = conn.take_payloads()?;
    callback(None);
    loop {
        if connector.hosts.as_ref().is_some_and(|hosts| hosts.is_outdated(conn.server_identity())) {
            return Err(Failure::disconnected("the listener's server is no longer the primary"));
        }
        match timeout(MAX_QUIET, payloads.recv()).await {
            Ok(Some(payload)) => callback(Some(&payload)),
            Ok(None) => return Err(Failure::disconnected("the connection ended")),
            Err(_) => drop(
                timeout(settings.timeout, conn.run(&["SELECT 1".into()])).await.map_err(|_| silent())??,
            ),
        }
    }
}
