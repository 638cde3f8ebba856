//! A minimal HTTP client for `leasehold serve`, with one connection per task.

use std::io;

use leasehold_harness::BoxError;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::sync::{Mutex, OnceCell};

use crate::round::LockClient;

/// Acquires and releases locks.
#[derive(Debug)]
pub(super) struct Http {
    pub(super) address: String,
}

#[derive(Debug)]
pub(super) struct Connection {
    name: String,
    stream: OnceCell<Mutex<BufReader<TcpStream>>>,
}

impl Http {
    /// Sends a request without a body, and returns the body of its successful response.
    async fn send(&self, connection: &Connection, start: &str, header: &str) -> Result<String, BoxError> {
        let connect =
            async || Ok::<_, io::Error>(Mutex::new(BufReader::new(TcpStream::connect(&self.address).await?)));
        let mut stream = connection.stream.get_or_try_init(connect).await?.lock().await;
        stream.write_all(format!("{start} HTTP/1.1\r\nhost: localhost\r\n{header}\r\n").as_bytes()).await?;
        let mut head = String::new();
        while stream.read_line(&mut head).await? > 2 {}
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.unwrap_or(0)];
        stream.read_exact(&mut body).await?;
        if head.starts_with("HTTP/1.1 2") { Ok(String::from_utf8(body)?) } else { Err(head.into()) }
    }
}

impl LockClient for Http {
    type Lock = Connection;
    type Held = String;

    fn lock(&self, name: &str) -> Connection {
        Connection { name: name.to_owned(), stream: OnceCell::new() }
    }

    async fn acquire(&self, lock: &Connection) -> Result<String, BoxError> {
        let granted = self.send(lock, &format!("POST /v1/locks/{}", lock.name), "").await?;
        let lease = granted.split_once(r#""lease":""#).and_then(|(_, rest)| rest.split('"').next());
        Ok(format!("lease: {}\r\n", lease.ok_or("the response has no lease")?))
    }

    async fn release(&self, lock: &Connection, header: String) -> Result<(), BoxError> {
        self.send(lock, &format!("DELETE /v1/locks/{}/lease", lock.name), &header).await.map(drop)
    }
}
