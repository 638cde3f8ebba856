//! The control socket of a `run`, through which its command can inspect and renew the lease.
//!
//! It implements just enough HTTP for `curl --unix-socket $LEASE_SOCK http://x/lease`. Each response is one
//! line of JSON.
//!
//! | request | response |
//! |---|---|
//! | `GET /lease` | the lease: 200, or 410 once it is lost |
//! | `POST /renew {"token", "left_ms"}` | the same, after a renewal if less than `left_ms` remained |
//! | `POST /holds {"name", "store", "token"}` | whether this `run` holds that lease and is an ancestor of the client |

use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use leasehold::LeaseState;
use leasehold_query::format::millis;
use leasehold_query::json::{self, V1};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::client;
use super::response::{ConfirmedLease, LeaseResponse, RenewalError, Response, State};
use crate::context::leases::Leases;
use crate::output::error::Failure;
use crate::process::job_control::LeaseCell;
use crate::runner::plan::Plan;
use crate::sys::{os, processes};

/// Maximum size of a request.
const MAX_BYTES: usize = 16 << 10;
/// Maximum number of headers in a request.
const MAX_HEADERS: usize = 100;
/// Timeout for reading a request and for writing a response.
const IO_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of concurrent connections. Further ones wait.
const MAX_CONNECTIONS: usize = 16;

/// The control socket of one `run`. Dropping it removes the socket file.
pub(crate) struct ControlSocket {
    listener: UnixListener,
    path: PathBuf,
}

/// The lease that the socket reports on.
pub(crate) struct LeaseView<'a> {
    pub(crate) plan: &'a Plan,
    /// The store's canonical identity.
    pub(crate) store: String,
    pub(crate) leases: &'a LeaseCell,
    /// The TTL that the store granted.
    pub(crate) ttl: Duration,
}

/// A parsed request.
enum Request {
    Lease,
    Renew(Value),
    /// Includes the client's pid.
    Holds(Value, Option<u32>),
}

type Reply = oneshot::Sender<(u16, Response)>;

impl ControlSocket {
    /// Creates the socket for this process.
    pub(crate) fn open() -> io::Result<Self> {
        let directory = socket_directory()?;
        remove_stale_sockets(&directory);
        let pid = std::process::id();
        // Containers may share the directory, so a live process in another pid namespace can have the same
        // pid.
        let names = (0..8)
            .map(|suffix| if suffix == 0 { format!("{pid}.sock") } else { format!("{pid}-{suffix}.sock") });
        for path in names.map(|name| directory.join(name)) {
            if path.as_os_str().len() > os::MAX_SOCKET_PATH {
                return Err(io::Error::other(format!("the path {} is too long", path.display())));
            }
            match UnixListener::bind(&path) {
                Ok(listener) => {
                    let socket = Self { listener, path };
                    std::fs::set_permissions(&socket.path, std::fs::Permissions::from_mode(0o600))?;
                    return Ok(socket);
                }
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
                Err(error) => return Err(error),
            }
        }
        Err(io::ErrorKind::AddrInUse.into())
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Serves requests until the future is dropped.
    pub(crate) async fn serve(&self, view: &LeaseView<'_>) {
        let (query_sender, mut queries) = mpsc::channel::<(Request, Reply)>(MAX_CONNECTIONS);
        let (renewal_sender, mut renewals) = mpsc::channel::<(Request, Reply)>(MAX_CONNECTIONS);
        let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        let accept = async {
            loop {
                let Ok(permit) = permits.clone().acquire_owned().await else { return };
                let Ok((stream, _)) = self.listener.accept().await else {
                    // Usually out of descriptors. Give other connections time to close.
                    tokio::time::sleep(IO_TIMEOUT / 20).await;
                    continue;
                };
                let query_sender = query_sender.clone();
                let renewal_sender = renewal_sender.clone();
                tokio::spawn(async move {
                    // Ignore a client that disconnects early.
                    drop(handle_connection(stream, query_sender, renewal_sender).await);
                    drop(permit);
                });
            }
        };
        let response = async {
            while let Some((request, reply)) = queries.recv().await {
                drop(reply.send(view.respond(request).await));
            }
        };
        // Renewals have their own queue, so that an unresponsive store does not block read-only requests.
        let renew = async {
            while let Some((request, reply)) = renewals.recv().await {
                drop(reply.send(view.respond(request).await));
            }
        };
        tokio::join!(accept, response, renew);
    }
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        drop(std::fs::remove_file(&self.path));
    }
}

impl LeaseView<'_> {
    async fn respond(&self, request: Request) -> (u16, Response) {
        let Some(lease) = self.leases.get() else {
            return (410, Response::error("the lease was lost while its command was stopped"));
        };
        let token = lease.token().get();
        match request {
            Request::Lease => self.lease_response(&lease, None),
            Request::Renew(body) => {
                let Some(min) = body["left_ms"].as_u64().filter(|_| body["token"] == token) else {
                    return (
                        400,
                        Response::error("invalid request: expected left_ms and this lease's token"),
                    );
                };
                let ensured = lease.ensure(Duration::from_millis(min)).await;
                self.lease_response(&lease, ensured.err().map(|error| Failure::from(&error)))
            }
            Request::Holds(body, pid) => {
                // The token is the primary lease's, but the name may be any lock that the run holds.
                let same = body["token"] == token && body["store"] == self.store.as_str();
                let request = lease.iter().find(|lease| same && body["name"] == lease.name().as_str());
                // Check ancestry last. The result holds only while the client's ancestors are alive.
                let yes = lease.check().is_ok()
                    && pid.is_some_and(|pid| processes::is_descendant(pid, std::process::id()));
                let confirmed = request.filter(|_| yes).map(|lease| ConfirmedLease {
                    token: lease.token().into(),
                    holder: lease.owner_id().to_owned(),
                    ttl_ms: millis(self.ttl),
                    share: self.plan.mode.to_string(),
                });
                (200, Response::holds(confirmed))
            }
        }
    }

    fn lease_response(&self, lease: &Leases, problem: Option<Failure>) -> (u16, Response) {
        let lease_check = lease.check();
        let state = match (&lease_check, lease.state()) {
            (Err(_), _) | (_, LeaseState::Lost) => State::Lost,
            (_, LeaseState::Endangered) => State::Endangered,
            (_, LeaseState::Held) => State::Held,
        };
        let problem = problem.map(|failure| RenewalError {
            code: failure.code.into(),
            exit: failure.exit,
            message: failure.message,
        });
        let status = match (state, &problem) {
            (State::Lost, _) => 410,
            (_, Some(_)) => 503,
            _ => 200,
        };
        let response = LeaseResponse {
            v: V1,
            name: self.plan.title(),
            names: self.plan.names().map(|name| name.as_str().to_owned()).collect(),
            token: lease.token().into(),
            tokens: lease.iter().map(|lease| lease.token().into()).collect(),
            holder: lease.primary().owner_id().to_owned(),
            state,
            left_ms: millis(lease.remaining()),
            ttl_ms: millis(self.ttl),
            reason: lease_check.err().map(|lost| lost.reason.to_string()),
            problem,
        };
        (status, Response::Lease(response))
    }
}

/// Handles one connection: one request and one response.
async fn handle_connection(
    mut stream: UnixStream,
    query_sender: mpsc::Sender<(Request, Reply)>,
    renewal_sender: mpsc::Sender<(Request, Reply)>,
) -> io::Result<()> {
    let peer = stream.peer_cred()?;
    if !client::is_trusted(peer.uid()) {
        return Ok(());
    }
    let pid = peer.pid().and_then(|pid| u32::try_from(pid).ok());
    let parsed = tokio::time::timeout(IO_TIMEOUT, read(&mut stream)).await;
    let (status, response) = match parsed.map_err(|_| io::ErrorKind::TimedOut)?? {
        Ok((line, body)) => {
            let request = match line.as_str() {
                "GET /lease" => Some((Request::Lease, query_sender)),
                "POST /renew" => Some((Request::Renew(body), renewal_sender)),
                "POST /holds" => Some((Request::Holds(body, pid), query_sender)),
                _ => None,
            };
            match request {
                Some((request, to)) => {
                    let (reply, response) = oneshot::channel();
                    to.send((request, reply)).await.map_err(|_| io::ErrorKind::BrokenPipe)?;
                    response.await.map_err(|_| io::ErrorKind::BrokenPipe)?
                }
                None => {
                    (404, Response::error("unknown request: expected GET /lease, POST /renew or POST /holds"))
                }
            }
        }
        Err(problem) => (400, Response::error(problem)),
    };
    let body = json::line(&response);
    let reason_phrase = match status {
        200 => "OK",
        400 => "Bad Request",
        404 => "Not Found",
        410 => "Gone",
        _ => "Service Unavailable",
    };
    let text = format!(
        "HTTP/1.1 {status} {reason_phrase}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\
         Cache-Control: no-store\r\nConnection: close\r\n\r\n{body}",
        body.len()
    );
    let write = async {
        stream.write_all(text.as_bytes()).await?;
        stream.shutdown().await
    };
    tokio::time::timeout(IO_TIMEOUT, write).await.map_err(|_| io::ErrorKind::TimedOut)?
}

/// Reads a request and returns its method and path, and its body.
async fn read(stream: &mut UnixStream) -> io::Result<Result<(String, Value), &'static str>> {
    let mut bytes = Vec::new();
    loop {
        if let Some(parsed) = parse(&bytes) {
            return Ok(parsed);
        }
        if bytes.len() >= MAX_BYTES {
            return Ok(Err("the request is too long"));
        }
        let permits = u64::try_from(MAX_BYTES - bytes.len()).unwrap_or(0);
        if (&mut *stream).take(permits).read_buf(&mut bytes).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

/// Parses a request. Returns `None` if it is incomplete.
pub(crate) fn parse(bytes: &[u8]) -> Option<Result<(String, Value), &'static str>> {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut request = httparse::Request::new(&mut headers);
    let body = match request.parse(bytes) {
        Ok(httparse::Status::Complete(end)) => &bytes[end..],
        Ok(httparse::Status::Partial) => return None,
        Err(_) => return Some(Err("the request is not HTTP/1.1")),
    };
    let header = request.headers.iter().find(|header| header.name.eq_ignore_ascii_case("content-length"));
    let length = header.map_or(Some(0), |header| str::from_utf8(header.value).ok()?.parse().ok());
    let Some(length) = length.filter(|length: &usize| *length <= MAX_BYTES) else {
        return Some(Err("the request is too long"));
    };
    let body = match body.get(..length)? {
        [] => Ok(Value::Null),
        body => serde_json::from_slice(body).map_err(|_| "the request body is not JSON"),
    };
    let line = format!("{} {}", request.method?, request.path?);
    Some(body.map(|body| (line, body)))
}

/// Returns the socket directory, under the user's runtime directory if there is one, else under the state
/// directory.
fn socket_directory() -> io::Result<PathBuf> {
    let uid = rustix::process::geteuid();
    let given = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from).filter(|path| path.is_absolute());
    let default_path = PathBuf::from(format!("/run/user/{}", uid.as_raw()));
    // After `su`, the variable points to another user's directory.
    let is_owned = |path: &PathBuf| {
        std::fs::metadata(path).is_ok_and(|found| found.is_dir() && found.uid() == uid.as_raw())
    };
    let directory = match given.into_iter().chain([default_path]).find(is_owned) {
        Some(run) => run.join("leasehold"),
        None => {
            let database = leasehold::config::default_database().map_err(io::Error::other)?;
            let state = database.parent().ok_or(io::ErrorKind::NotFound)?;
            std::fs::DirBuilder::new().recursive(true).mode(0o700).create(state)?;
            state.join("run")
        }
    };
    match std::fs::DirBuilder::new().mode(0o700).create(&directory) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    let found = std::fs::symlink_metadata(&directory)?;
    if !found.is_dir() || found.uid() != uid.as_raw() || found.mode() & 0o077 != 0 {
        return Err(io::Error::other(format!(
            "{} is not a directory private to this user",
            directory.display()
        )));
    }
    Ok(directory)
}

/// Removes sockets left by killed processes: those with no listener whose pid is unused or our own.
fn remove_stale_sockets(directory: &Path) {
    let Ok(files) = std::fs::read_dir(directory) else { return };
    for path in files.flatten().map(|file| file.path()) {
        let Some(stem) = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".sock")) else {
            continue;
        };
        let Ok(pid) = stem.split('-').next().unwrap_or(stem).parse::<i32>() else { continue };
        let Some(number) = rustix::process::Pid::from_raw(pid) else { continue };
        let is_alive = rustix::process::test_kill_process(number) != Err(rustix::io::Errno::SRCH);
        if is_alive && number != rustix::process::getpid() {
            continue;
        }
        let is_stale = std::os::unix::net::UnixStream::connect(&path)
            .is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused);
        if is_stale {
            drop(std::fs::remove_file(&path));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn parses_only_complete_valid_requests() {
        let line = |text: &str| parse(text.as_bytes());
        assert_eq!(line("GET /lease HTTP/1.1\r\nHost: x\r\n"), None);
        assert_eq!(
            line("GET /lease HTTP/1.1\r\nHost: x\r\n\r\n"),
            Some(Ok(("GET /lease".into(), Value::Null)))
        );
        assert_eq!(line("POST /renew HTTP/1.1\r\ncontent-length: 2\r\n\r\n{"), None);
        let request = line("POST /renew HTTP/1.1\r\ncontent-length: 2\r\n\r\n{}");
        assert_eq!(request, Some(Ok(("POST /renew".into(), json!({})))));
        for invalid in [
            "GET /lease\r\n\r\n",
            "a /b HTTP/1.1\r\nContent-Length: -1\r\n\r\n",
            "a /b HTTP/1.1\r\nContent-Length: 1\r\n\r\nx",
        ] {
            assert!(matches!(line(invalid), Some(Err(_))), "{invalid:?}");
        }
        assert!(matches!(parse(b"\xff HTTP/1.1\r\n\r\n"), Some(Err("the request is not HTTP/1.1"))));
    }
}
