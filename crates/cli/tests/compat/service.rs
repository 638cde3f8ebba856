//! A running `leasehold serve`, and requests to it.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;

use crate::fixture::Process;

pub(crate) struct Service {
    address: String,
    process: Process,
}

pub(crate) struct Response {
    pub(crate) status: u16,
    /// The lines of the headers, in lower case.
    pub(crate) headers: Vec<String>,
    body: BufReader<TcpStream>,
}

impl Service {
    /// Adds `serve` and these flags to a `leasehold` command, and waits until it listens.
    pub(crate) fn start(mut command: Command, flags: &[&str]) -> Self {
        let (reader, writer) = std::io::pipe().unwrap();
        command.args(["serve", "--listen", "127.0.0.1:0"]).args(flags);
        let process = Process::spawn(command.stdout(writer).stderr(Stdio::piped()));
        // Closes this end of the pipe, so that the read ends if the server fails.
        drop(command);
        let line = BufReader::new(reader).lines().next().transpose().unwrap().unwrap_or_default();
        match line.strip_prefix("listening on http://") {
            Some(address) => Self { address: address.to_owned(), process },
            None => panic!("{line}: {:?}", process.wait()),
        }
    }

    /// Ends the server as an operator does, so that it releases its own leases.
    pub(crate) fn stop(self) {
        self.process.signal("TERM");
        self.process.wait();
    }

    /// `route` is a method and a path. HTTP/1.0 keeps the response free of chunks.
    pub(crate) fn request(&self, route: &str, headers: &[&str], body: &str) -> Response {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let start = format!("{route} HTTP/1.0\r\nHost: {}\r\nContent-Length: {}", self.address, body.len());
        stream.write_all([&[&*start], headers, &["", body]].concat().join("\r\n").as_bytes()).unwrap();
        let mut body = BufReader::new(stream);
        let mut head = body.by_ref().lines().map(|line| line.unwrap().to_lowercase());
        let status = head.next().unwrap().split(' ').nth(1).unwrap().parse().unwrap();
        Response { status, headers: head.take_while(|line| !line.is_empty()).collect(), body }
    }

    pub(crate) fn acquire(&self, name: &str, headers: &[&str], body: &str) -> Response {
        self.request(&format!("POST /v1/locks/{name}"), headers, body)
    }

    /// `lease` is the response to an acquire.
    pub(crate) fn renew(&self, lease: &Value) -> Response {
        self.with_handle("PUT", lease, "")
    }

    pub(crate) fn release(&self, lease: &Value, body: &str) -> Response {
        self.with_handle("DELETE", lease, body)
    }

    fn with_handle(&self, method: &str, lease: &Value, body: &str) -> Response {
        let [name, handle] = ["name", "lease"].map(|key| lease[key].as_str().unwrap());
        self.request(&format!("{method} /v1/locks/{name}/lease"), &[&format!("Lease: {handle}")], body)
    }
}

impl Response {
    /// Asserts the status, and returns the body.
    #[track_caller]
    pub(crate) fn text(self, status: u16) -> String {
        let text = std::io::read_to_string(self.body).unwrap();
        assert_eq!(self.status, status, "{:?} {text}", self.headers);
        text
    }

    #[track_caller]
    pub(crate) fn json(self, status: u16) -> Value {
        serde_json::from_str(&self.text(status)).unwrap()
    }
}
