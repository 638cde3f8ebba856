//! Client for the control socket of the enclosing `run`.

use std::io;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

/// Timeout for a request that needs no store access. A `run` that takes longer is stopped or frozen.
pub(crate) const SOON: Duration = Duration::from_secs(1);
/// Maximum size of a response.
const MOST_BYTES: u64 = 64 << 10;

/// Sends a request and returns the response. Times out after `most`.
pub(crate) async fn ask(path: &Path, question: Question<'_>, most: Duration) -> io::Result<Value> {
    match tokio::time::timeout(most, dialogue(path, question)).await {
        Ok(answer) => answer,
        Err(_) => Err(io::ErrorKind::TimedOut.into()),
    }
}

/// A request: HTTP method and path, and an optional JSON body.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Question<'a> {
    pub(crate) line: &'static str,
    pub(crate) details: Option<&'a Value>,
}

async fn dialogue(path: &Path, Question { line, details }: Question<'_>) -> io::Result<Value> {
    let mut stream = UnixStream::connect(path).await?;
    // Another user's process cannot be trusted to report on our leases.
    if !is_trusted(stream.peer_cred()?.uid()) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let body = details.map_or_else(String::new, Value::to_string);
    let text = format!("{line} HTTP/1.1\r\nHost: lease\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(text.as_bytes()).await?;
    let mut answer = String::new();
    stream.take(MOST_BYTES).read_to_string(&mut answer).await?;
    let (_, body) = answer.split_once("\r\n\r\n").ok_or(io::ErrorKind::InvalidData)?;
    Ok(serde_json::from_str(body)?)
}

/// Returns whether a user may be the peer on the control socket: the same user or root.
pub(crate) fn is_trusted(uid: u32) -> bool {
    uid == 0 || uid == rustix::process::geteuid().as_raw()
}
