//! Recognises a proxy that hangs up on commands that it does not know, which otherwise looks like an outage.

use std::io;

use leasehold_core::StoreErrorKind;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};

use crate::conn::dial::Transport;
use crate::error::Failure;

/// How many connections must show the behaviour, so that a network that cuts connections is not taken for it.
const WITNESSES: usize = 3;

/// Returns the error for a peer that answers `PING` but hangs up on `TIME`. The probe carries no credentials.
pub(crate) async fn detect_command_filter<F>(open: impl Fn() -> F) -> Option<Failure>
where
    F: Future<Output = Option<Box<dyn Transport>>>,
{
    for _ in 0..WITNESSES {
        let mut wire = BufReader::new(open().await?);
        let pong = request(&mut wire, "PING").await.ok()?;
        let is_served = pong.starts_with("+PONG") || pong.starts_with("-NOAUTH");
        if !is_served || request(&mut wire, "TIME").await.is_ok_and(|reply| !reply.is_empty()) {
            return None;
        }
    }
    let message = "this is a proxy that closes the connection on commands that it does not know, as twemproxy \
                   (nutcracker) does; Leasehold needs TIME and SCAN, among others";
    let help = "use the address of one Redis server behind the proxy, the same in every client's URL";
    Some(Failure::new(StoreErrorKind::Denied, message).help(help))
}

/// Sends a command and returns the start of its reply, which is empty if the peer has closed the connection.
async fn request(wire: &mut BufReader<Box<dyn Transport>>, command: &str) -> io::Result<String> {
    wire.write_all(format!("*1\r\n${}\r\n{command}\r\n", command.len()).as_bytes()).await?;
    wire.flush().await?;
    let mut line = Vec::new();
    wire.take(512).read_until(b'\n', &mut line).await?;
    Ok(String::from_utf8_lossy(&line).into_owned())
}
