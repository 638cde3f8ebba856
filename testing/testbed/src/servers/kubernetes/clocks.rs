//! Proxies that make the API server look like two, each with a clock of its own. A Go program ignores the clock shim.
//!
//! A server's clock shows in the `Date` of its responses, and in the `managedFields` times of the versions that it writes.
//! The proxies refuse watches, so waiters poll.

use std::collections::HashMap;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};

use jiff::fmt::rfc2822::{DateTimeParser, DateTimePrinter};
use jiff::{SignedDuration, Timestamp};
use leasehold_core::poison::IgnorePoison as _;
use serde_json::{Value, json};

use super::{Kubernetes, NAMESPACE, exchange};

/// Two proxies of one API server. Their clocks are right at first.
#[derive(Debug)]
pub struct OtherClocks {
    /// The store URL of [`NAMESPACE`] through each.
    pub urls: Vec<String>,
    addresses: Vec<SocketAddr>,
    shared: Option<Arc<Shared>>,
}

#[derive(Debug)]
struct Shared {
    folder: PathBuf,
    server: SocketAddr,
    token: String,
    /// How many seconds each proxy's clock is ahead.
    errors: [AtomicI64; 2],
    /// The error of the clock that has stamped each resource version.
    stamps: Mutex<HashMap<String, SignedDuration>>,
}

impl OtherClocks {
    /// Starts the proxies. They log in as the cluster's service account.
    ///
    /// # Errors
    ///
    /// Fails if they cannot listen, or their kubeconfig files cannot be written.
    pub fn start(cluster: &Kubernetes) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            folder: cluster.api.folder().to_owned(),
            server: cluster.api.address(),
            token: cluster.token.clone(),
            errors: Default::default(),
            stamps: Mutex::default(),
        });
        let mut this = Self { urls: Vec::new(), addresses: Vec::new(), shared: Some(shared.clone()) };
        for member in 0..shared.errors.len() {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
            let address = listener.local_addr()?;
            let config = json!({
                "current-context": "a", "contexts": [{"name": "a", "context": {"cluster": "a"}}],
                "clusters": [{"name": "a", "cluster": {"server": format!("http://{address}")}}],
            });
            let file = shared.folder.join(format!("kubeconfig-clock-{}", address.port()));
            std::fs::write(&file, config.to_string())?;
            this.urls.push(format!("kubernetes://{NAMESPACE}?kubeconfig={}", file.display()));
            this.addresses.push(address);
            let weak = Arc::downgrade(&shared);
            std::thread::spawn(move || {
                while let (Ok((socket, _)), Some(shared)) = (listener.accept(), weak.upgrade()) {
                    std::thread::spawn(move || shared.forward(member, &socket));
                }
            });
        }
        Ok(this)
    }

    /// Sets how many seconds the clock of one proxy is ahead.
    pub fn set(&self, member: usize, seconds: i64) {
        self.shared.iter().for_each(|shared| shared.errors[member].store(seconds, Ordering::Relaxed));
    }
}

impl Drop for OtherClocks {
    fn drop(&mut self) {
        // A listener ends at its next connection.
        self.shared = None;
        self.addresses.iter().for_each(|address| drop(TcpStream::connect(address)));
    }
}

impl Shared {
    fn forward(&self, member: usize, mut socket: &TcpStream) -> io::Result<()> {
        let mut reader = BufReader::new(socket);
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let mut words = head.first().into_iter().flat_map(|line| line.split(' '));
        let (Some(method), Some(path)) = (words.next(), words.next()) else { return Ok(()) };
        if path.contains("watch=true") {
            return socket.write_all(b"HTTP/1.0 403 Forbidden\r\n\r\n");
        }
        let length =
            head.iter().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
        let mut body = String::new();
        reader.take(length.unwrap_or(0)).read_to_string(&mut body)?;

        // Requests take turns, so that no read sees a version before its stamp is known.
        let mut stamps = self.stamps.lock().ignore_poison();
        let error = SignedDuration::from_secs(self.errors[member].load(Ordering::Relaxed));
        let reply = exchange(&self.folder, self.server, &self.token, method, path, &body)?;
        let (head, body) = reply.split_once("\r\n\r\n").unwrap_or_default();
        let mut body: Value = serde_json::from_str(body).unwrap_or_default();
        if let Some(version) = body["metadata"]["resourceVersion"].as_str().filter(|_| method != "GET") {
            stamps.insert(version.to_owned(), error);
        }
        match body.get_mut("items").and_then(Value::as_array_mut) {
            Some(items) => items.iter_mut().for_each(|lease| _ = restamp(lease, &stamps)),
            None => _ = restamp(&mut body, &stamps),
        }
        drop(stamps);

        let status = head.lines().next().unwrap_or_default();
        let date = head.lines().find_map(|line| line.strip_prefix("Date: ")).unwrap_or_default();
        let date = DateTimeParser::new().parse_timestamp(date).map_err(io::Error::other)?;
        let date =
            DateTimePrinter::new().timestamp_to_rfc9110_string(&(date + error)).map_err(io::Error::other)?;
        socket.write_all(format!("{status}\r\nDate: {date}\r\nConnection: close\r\n\r\n{body}").as_bytes())
    }
}

/// Gives a Lease the stamp of the proxy that has written it. Returns `None` for anything else.
fn restamp(lease: &mut Value, stamps: &HashMap<String, SignedDuration>) -> Option<()> {
    let error = *stamps.get(lease["metadata"]["resourceVersion"].as_str()?)?;
    for manager in lease["metadata"].get_mut("managedFields")?.as_array_mut()? {
        let time: Timestamp = manager["time"].as_str()?.parse().ok()?;
        manager["time"] = (time + error).to_string().into();
    }
    Some(())
}
