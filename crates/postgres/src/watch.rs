//! The notification listener: a dedicated connection that runs `LISTEN`.

use futures_util::FutureExt as _;
use leasehold_sql::{Fail, Result};
use tokio_postgres::AsyncMessage;

use crate::config::Settings;
use crate::conn::open;
use crate::conn::tls::Encryption;
use crate::error::failed;

/// Listens on a channel until the connection closes.
pub(crate) async fn listen(
    settings: &Settings,
    encryption: &Encryption,
    channel: &str,
    heard: impl Fn(Option<&str>),
) -> Result<()> {
    let (client, mut connection) = open(settings, encryption).await?;
    let begin = format!("LISTEN \"{channel}\"");
    let mut begun = std::pin::pin!(client.batch_execute(&begin).fuse());
    let mut next = std::pin::pin!(futures_util::stream::poll_fn(|cx| connection.poll_message(cx)));
    loop {
        tokio::select! {
            begun = &mut begun => {
                begun.map_err(|error| failed(&error, "the database"))?;
                heard(None);
            }
            message = futures_util::StreamExt::next(&mut next) => match message {
                Some(Ok(AsyncMessage::Notification(said))) => heard(Some(said.payload())),
                Some(Ok(_)) => {}
                Some(Err(error)) => return Err(failed(&error, "the database")),
                None => return Err(Fail::away("the connection ended")),
            }
        }
    }
}
