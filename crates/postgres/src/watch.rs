//! The notification listener: a dedicated connection that runs `LISTEN`.

use leasehold_sql::{Connection as _, Failure, ListenCallback, Result};
use tokio::sync::mpsc::unbounded_channel;

use crate::config::Settings;
use crate::conn::Connector;

/// Listens on a channel of the primary until the connection closes.
pub(crate) async fn listen(
    settings: &Settings,
    connector: &Connector,
    channel: &str,
    callback: ListenCallback<'_>,
) -> Result<()> {
    let (sender, mut payloads) = unbounded_channel();
    let subscribe = async {
        let mut conn = connector.connect(settings, Some(sender)).await?;
        conn.run(&[format!("LISTEN \"{channel}\"").as_str().into()]).await?;
        Ok::<_, Failure>(conn)
    };
    let subscribed = tokio::time::timeout(settings.connect_timeout + settings.timeout, subscribe).await;
    let _conn =
        subscribed.map_err(|_| Failure::disconnected("the server does not respond to the listener"))??;
    callback(None);
    while let Some(payload) = payloads.recv().await {
        callback(Some(&payload));
    }
    Err(Failure::disconnected("the connection ended"))
}
