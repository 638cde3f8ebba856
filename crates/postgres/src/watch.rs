//! The notification listener: a dedicated connection that runs `LISTEN`.

use futures_util::FutureExt as _;
use leasehold_sql::{Failure, Result};
use tokio_postgres::AsyncMessage;

use crate::config::Settings;
use crate::conn::open;
use crate::conn::tls::TlsConfig;
use crate::error::classify;

/// Listens on a channel until the connection closes.
pub(crate) async fn listen(
    settings: &Settings,
    tls_config: &TlsConfig,
    channel: &str,
    callback: impl Fn(Option<&str>),
) -> Result<()> {
    let (client, mut connection) = open(settings, tls_config).await?;
    let statement = format!("LISTEN \"{channel}\"");
    let mut subscribed = std::pin::pin!(client.batch_execute(&statement).fuse());
    let mut next = std::pin::pin!(futures_util::stream::poll_fn(|cx| connection.poll_message(cx)));
    loop {
        tokio::select! {
            subscribed = &mut subscribed => {
                subscribed.map_err(|error| classify(&error, "the database"))?;
                callback(None);
            }
            message = futures_util::StreamExt::next(&mut next) => match message {
                Some(Ok(AsyncMessage::Notification(notification))) => callback(Some(notification.payload())),
                Some(Ok(_)) => {}
                Some(Err(error)) => return Err(classify(&error, "the database")),
                None => return Err(Failure::disconnected("the connection ended")),
            }
        }
    }
}
