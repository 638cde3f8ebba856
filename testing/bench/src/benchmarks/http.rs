//! `leasehold serve` on Redis: its request rate, and the memory of waiting requests.

use std::io::Write as _;
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use leasehold_harness::BoxError;
use leasehold_harness::servers::Server;
use leasehold_harness::servers::redis::{Redis, url};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::figures::{Figures, Load};
use crate::metrics::Metrics;
use crate::process::SubjectProcess;
use crate::protocol::RoundRequest;
use crate::runner::{Budget, Runner};
use crate::subjects::{HTTP_HEALTH, HTTP_LOCKS};

const CONNECTIONS: usize = 64;
const WAITERS: usize = 10_000;

pub(super) fn measure(budget: Budget, figures: &mut Figures) -> Result<(), BoxError> {
    let redis = Redis::default().without_login().start()?;
    let (server, address) = serve(&redis)?;
    let address = address.as_str();
    let (mut runner, request) = (Runner::new(address.to_owned(), 1), RoundRequest::uncontended(CONNECTIONS));
    figures.add(
        Load::Many,
        runner.measure(&[HTTP_LOCKS, HTTP_HEALTH], &request, Budget { slices: 4, ..budget }),
    );

    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    let post = |_| send(address, "POST /v1/locks/wanted", r#"{"ttl":"10m","wait":"10m"}"#);
    // The first one gets the lock.
    let _waiters = (0..=WAITERS).map(post).collect::<Result<Vec<_>, _>>()?;
    for _ in 0..600 {
        if get(address, "/v1/overview")?.contains(&format!(r#""waiting":{WAITERS}}}"#)) {
            figures.add(
                Load::Held,
                [(HTTP_LOCKS, Metrics { memory: server.memory()? as f64, ..Metrics::default() })],
            );
            return Ok(());
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    Err("not all requests are waiting".into())
}

/// Starts the service, and returns it with its address.
pub(super) fn serve(redis: &Server) -> Result<(SubjectProcess, String), BoxError> {
    let mut serve = Command::new(std::env::current_exe()?.with_file_name("leasehold"));
    serve.args(["serve", "--listen", "127.0.0.1:0", "--store", &url(redis)]);
    let (server, line) = SubjectProcess::spawn("serve", &mut serve)?;
    Ok((server, line.strip_prefix("listening on http://").ok_or("the server did not start")?.to_owned()))
}

/// Returns the response to a `GET`, which must succeed.
pub(super) fn get(address: &str, path: &str) -> Result<String, BoxError> {
    let response = send_and_read(address, &format!("GET {path}"), "")?;
    if response.starts_with("HTTP/1.1 200") { Ok(response) } else { Err(response.into()) }
}

pub(super) fn send_and_read(address: &str, start: &str, body: &str) -> std::io::Result<String> {
    std::io::read_to_string(send(address, start, body)?)
}

fn send(address: &str, start: &str, body: &str) -> std::io::Result<TcpStream> {
    let (mut stream, length) = (TcpStream::connect(address)?, body.len());
    stream.write_all(
        format!("{start} HTTP/1.1\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}").as_bytes(),
    )?;
    Ok(stream)
}
