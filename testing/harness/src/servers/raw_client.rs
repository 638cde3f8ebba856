//! Minimal server access: raw TCP, HTTP, or the server's command-line tools.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::time::Duration;

use super::net::Host;

/// The connect and read timeout.
const PATIENCE: Duration = Duration::from_secs(2);

/// Sends `words` from the server's own host and reads until the connection closes.
pub(super) fn all_of(host: Option<&Host>, address: SocketAddr, words: &str) -> io::Result<String> {
    Host::there(host, || {
        let mut stream = TcpStream::connect_timeout(&address, PATIENCE)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.write_all(words.as_bytes())?;
        let mut said = Vec::new();
        stream.read_to_end(&mut said)?;
        Ok(String::from_utf8_lossy(&said).into_owned())
    })
}

/// Sends an HTTP request and returns the response body.
pub(super) fn http(
    host: Option<&Host>,
    address: SocketAddr,
    path: &str,
    body: Option<&str>,
) -> io::Result<String> {
    let method = if body.is_some() { "POST" } else { "GET" };
    let body = body.unwrap_or_default();
    let head = format!("{method} {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n");
    let words = format!("{head}Content-Length: {}\r\n\r\n{body}", body.len());
    let said = all_of(host, address, &words)?;
    match said.split_once("\r\n\r\n") {
        Some((head, body)) if head.split_whitespace().nth(1) == Some("200") => Ok(body.to_owned()),
        _ => Err(io::Error::other(said)),
    }
}

/// Runs a command and returns its stdout. On failure the error contains its output.
pub(super) fn said_by(command: &mut Command) -> io::Result<String> {
    let output = command.output()?;
    let [said, complaint] = [output.stdout, output.stderr].map(|text| {
        let text = String::from_utf8_lossy(&text);
        text.trim_end().to_owned()
    });
    if output.status.success() {
        return Ok(said);
    }
    // Some programs print errors to stdout.
    let program = command.get_program().display();
    Err(io::Error::other(format!("{program}: {said}{complaint}")))
}
