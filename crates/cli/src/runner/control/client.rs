//! Client for the control socket of the enclosing `run`.

use std::io;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

/// Timeout for a request that needs no store access. A `run` that takes longer is stopped or frozen.
pub(crate) const LOCAL_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum size of a response.
const MAX_BYTES: u64 = 64 << 10;

/// Sends a request and returns the response. Times out after `timeout`.
pub(crate) async fn send(path: &Path, request: Request<'_>, timeout: Duration) -> io::Result<Value> {
    match tokio::time::timeout(timeout, exchange(path, request)).await {
        Ok(response) => response,
        Err(_) => Err(io::ErrorKind::TimedOut.into()),
    }
}

/// A request: HTTP method and path, and an optional JSON body.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Request<'a> {
    pub(crate) line: &'static str,
    pub(crate) body: Option<&'a Value>,
}

async fn exchange(path: &Path, Request { line, body }: Request<'_>) -> io::Result<Value> {
    let mut stream = UnixStream::connect(path).await?;
    // Another user's process cannot be trusted to report on our leases.
    if !is_trusted(stream.peer_cred()?.uid()) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let body = body.map_or_else(String::new, Value::to_string);
    let text = format!("{line} HTTP/1.1\r\nHost: lease\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(text.as_bytes()).await?;
    let mut response = String::new();
    stream.take(MAX_BYTES).read_to_string(&mut response).await?;
    let (_, body) = response.split_once("\r\n\r\n").ok_or(io::ErrorKind::InvalidData)?;
    Ok(serde_json::from_str(body)?)
}

/// Returns whether a user may be the peer on the control socket: the same user or root.
pub(crate) fn is_trusted(uid: u32) -> bool {
    uid == 0 || uid == rustix::process::geteuid().as_raw()
}
