//! Minimal server access: raw TCP, HTTP, or the server's command-line tools.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::time::Duration;

use super::net::Host;
use super::{PROBE_TIMEOUT, Server};

/// The read timeout of a request that makes the server work.
const POST_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends `request` from the server's own host and reads until the connection closes.
pub(super) fn tcp_request(host: Option<&Host>, address: SocketAddr, request: &str) -> io::Result<String> {
    exchange(host, address, request, PROBE_TIMEOUT)
}

/// Like [`tcp_request`], for a local server that is expected to respond.
pub(super) fn query(server: &Server, request: &str) -> io::Result<String> {
    exchange(None, server.address(), request, server.reply_timeout())
}

fn exchange(
    host: Option<&Host>,
    address: SocketAddr,
    request: &str,
    timeout: Duration,
) -> io::Result<String> {
    Host::run_inside(host, || {
        let mut stream = TcpStream::connect_timeout(&address, PROBE_TIMEOUT)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.write_all(request.as_bytes())?;
        let mut reply = Vec::new();
        stream.read_to_end(&mut reply)?;
        Ok(String::from_utf8_lossy(&reply).into_owned())
    })
}

/// Sends an HTTP request and returns the response body.
pub(super) fn http(
    host: Option<&Host>,
    address: SocketAddr,
    path: &str,
    body: Option<&str>,
) -> io::Result<String> {
    http_with(host, address, path, "", body, PROBE_TIMEOUT)
}

/// Like [`http`], with further header lines, and more time for a busy machine.
pub(super) fn post(
    host: Option<&Host>,
    address: SocketAddr,
    path: &str,
    headers: &str,
    body: &str,
) -> io::Result<String> {
    http_with(host, address, path, headers, Some(body), POST_TIMEOUT)
}

fn http_with(
    host: Option<&Host>,
    address: SocketAddr,
    path: &str,
    headers: &str,
    body: Option<&str>,
    timeout: Duration,
) -> io::Result<String> {
    let method = if body.is_some() { "POST" } else { "GET" };
    let body = body.unwrap_or_default();
    let head = format!("{method} {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n");
    let request = format!("{head}{headers}Content-Length: {}\r\n\r\n{body}", body.len());
    let reply = exchange(host, address, &request, timeout)?;
    match reply.split_once("\r\n\r\n") {
        Some((head, body)) if head.split_whitespace().nth(1) == Some("200") => Ok(body.to_owned()),
        _ => Err(io::Error::other(reply)),
    }
}

/// Runs a command and returns its stdout. On failure the error contains its output.
pub fn stdout_of(command: &mut Command) -> io::Result<String> {
    let output = command.output()?;
    let [reply, stderr] = [output.stdout, output.stderr].map(|text| {
        let text = String::from_utf8_lossy(&text);
        text.trim_end().to_owned()
    });
    if output.status.success() {
        return Ok(reply);
    }
    // Some programs print errors to stdout.
    let program = command.get_program().display();
    Err(io::Error::other(format!("{program}: {reply}{stderr}")))
}
