//! A minimal HTTP client for `leasehold serve`, with one connection per task.

use std::io;

use leasehold_harness::BoxError;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::sync::{Mutex, OnceCell};

use crate::round::LockClient;

/// Acquires and releases locks.
#[derive(Debug)]
pub(crate) struct Http {
    pub(crate) address: String,
}

#[derive(Debug)]
pub(crate) struct Connection {
    name: String,
    stream: OnceCell<Mutex<BufReader<TcpStream>>>,
}

impl Http {
    /// Makes an idempotent call, whose result is its token. Returns that result, or the stored one.
    pub(crate) async fn call(&self, key: &Connection, header: &str) -> Result<String, BoxError> {
        let start = format!("POST /v1/locks/{}", key.name);
        let (status, body) = self.exchange(key, &start, header, r#"{"idempotent":true}"#).await?;
        let body: Value = serde_json::from_str(&body)?;
        match (status, body["lease"].as_str(), body["result"].as_str()) {
            (201, Some(lease), _) => {
                let result = body["token"].to_string();
                let start = format!("DELETE /v1/locks/{}/lease", key.name);
                let release = json!({ "result": result }).to_string();
                self.send(key, &start, &format!("lease: {lease}\r\n"), &release).await?;
                Ok(result)
            }
            (409, _, Some(result)) => Ok(result.to_owned()),
            _ => Err(format!("the call got status {status}: {body}").into()),
        }
    }

    /// Sends a request, and returns the body of its successful response.
    async fn send(
        &self,
        connection: &Connection,
        start: &str,
        header: &str,
        body: &str,
    ) -> Result<String, BoxError> {
        match self.exchange(connection, start, header, body).await? {
            (200..300, body) => Ok(body),
            (status, body) => Err(format!("{start} got status {status}: {body}").into()),
        }
    }

    /// Sends a request, and returns the status and the body of its response.
    async fn exchange(
        &self,
        connection: &Connection,
        start: &str,
        header: &str,
        body: &str,
    ) -> Result<(u16, String), BoxError> {
        let connect =
            async || Ok::<_, io::Error>(Mutex::new(BufReader::new(TcpStream::connect(&self.address).await?)));
        let mut stream = connection.stream.get_or_try_init(connect).await?.lock().await;
        let headers = format!("host: localhost\r\ncontent-length: {}\r\n{header}", body.len());
        stream.write_all(format!("{start} HTTP/1.1\r\n{headers}\r\n{body}").as_bytes()).await?;
        let mut head = String::new();
        while stream.read_line(&mut head).await? > 2 {}
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.unwrap_or(0)];
        stream.read_exact(&mut body).await?;
        let status = head.split(' ').nth(1).ok_or("the response has no status")?.parse()?;
        Ok((status, String::from_utf8(body)?))
    }
}

impl LockClient for Http {
    type Lock = Connection;
    type Held = String;

    fn lock(&self, name: &str) -> Connection {
        Connection { name: name.to_owned(), stream: OnceCell::new() }
    }

    async fn acquire(&self, lock: &Connection) -> Result<String, BoxError> {
        let granted = self.send(lock, &format!("POST /v1/locks/{}", lock.name), "", "").await?;
        let lease = granted.split_once(r#""lease":""#).and_then(|(_, rest)| rest.split('"').next());
        Ok(format!("lease: {}\r\n", lease.ok_or("the response has no lease")?))
    }

    async fn release(&self, lock: &Connection, header: String) -> Result<(), BoxError> {
        self.send(lock, &format!("DELETE /v1/locks/{}/lease", lock.name), &header, "").await.map(drop)
    }
}
