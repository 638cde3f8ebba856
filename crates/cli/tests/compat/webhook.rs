//! A webhook that accepts the notifications of `leasehold serve`, and returns their bodies.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::time::Duration;

use leasehold_testbed::wait;
use serde_json::Value;

pub(crate) struct Webhook(TcpListener);

impl Webhook {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        Self(listener)
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}/hook", self.0.local_addr().unwrap())
    }

    /// Accepts notifications until one is about this job.
    pub(crate) fn next_of(&self, job: &str) -> Value {
        self.next_with("/job/name", job)
    }

    /// Accepts notifications until one has this value at the JSON pointer.
    pub(crate) fn next_with(&self, pointer: &str, value: &str) -> Value {
        loop {
            let notification = self.accept();
            if notification.pointer(pointer).is_some_and(|found| found == value) {
                return notification;
            }
        }
    }

    pub(crate) fn accept(&self) -> Value {
        self.accept_within(wait::TIMEOUT)
    }

    pub(crate) fn accept_within(&self, timeout: Duration) -> Value {
        let mut accepted = None;
        let has_arrived = wait::within(timeout, || {
            accepted = self.0.accept().ok();
            accepted.is_some()
        });
        assert!(has_arrived, "no notification has arrived");
        let (mut stream, _) = accepted.unwrap();
        stream.set_nonblocking(false).unwrap();
        stream.set_read_timeout(Some(wait::TIMEOUT)).unwrap();
        let mut reader = BufReader::new(&stream);
        let lines = reader.by_ref().lines().map(|line| line.unwrap().to_lowercase());
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
        let body = serde_json::from_reader(reader.take(length.parse().unwrap())).unwrap();
        stream.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n").unwrap();
        body
    }
}
