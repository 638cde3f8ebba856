//! Finds out whether a port uses TLS, to tell a wrong URL scheme from an outage.

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// Detects whether the peer uses TLS. Returns `None` if the result is inconclusive.
///
/// The probe is both a TLS record with an invalid handshake message and an unknown inline command, so a TLS
/// server replies with an alert and a plaintext Redis with an error. It carries no credentials.
pub async fn speaks_tls(mut wire: impl AsyncRead + AsyncWrite + Unpin) -> Option<bool> {
    // A handshake record of 257 bytes. Redis stops looking for the end of a line at a zero byte, so there is none.
    let probe = [&b"\x16\x03\x01\x01\x01"[..], &[b'?'; 255], b"\r\n"].concat();
    wire.write_all(&probe).await.ok()?;
    wire.flush().await.ok()?;
    let mut reply = [0; 2];
    wire.read_exact(&mut reply).await.ok()?;
    match reply {
        [0x15, 0x03] => Some(true),
        [b'-', b'A'..=b'Z'] => Some(false),
        _ => None,
    }
}
