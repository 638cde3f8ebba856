//! Records Leasehold's MySQL or MariaDB statements for one acquire and release, and replays them over one
//! connection per task.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use futures_util::TryStreamExt as _;
use leasehold::Leasehold;
use leasehold_harness::BoxError;
use sqlx::mysql::{MySqlConnectOptions, MySqlConnection};
use sqlx::{AssertSqlSafe, ConnectOptions as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};

use crate::recording;
use crate::round::LockClient;

/// Number of locks to record. The client occasionally sends extra queries, so the shortest is replayed.
const RECORDINGS: usize = 8;
/// The bytes after the length in a query packet: sequence id 0 and `COM_QUERY`.
const QUERY: [u8; 2] = [0, 3];

type Queries = Arc<Mutex<Vec<String>>>;

pub(super) struct Replay {
    options: MySqlConnectOptions,
    idle: Mutex<Vec<MySqlConnection>>,
    acquire: Vec<String>,
    release: Vec<String>,
    name: String,
    id: String,
    claims: AtomicU64,
}

impl Replay {
    pub(super) async fn open(url: &str) -> Result<Self, BoxError> {
        let name = recording::name(0);
        let ([acquire, release], id) = record(url, &name).await?;
        let claims = u64::from(std::process::id()) << 32;
        let options = url.parse::<MySqlConnectOptions>()?.disable_statement_logging();
        let (idle, claims) = (Mutex::default(), AtomicU64::new(claims));
        Ok(Self { options, idle, acquire, release, name: hex(&name), id, claims })
    }

    async fn replay(&self, queries: &[String], lock: &str, claim: u64) -> Result<(), BoxError> {
        let idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner).pop();
        let mut link = match idle {
            Some(link) => link,
            None => self.options.connect().await?,
        };
        for text in queries {
            let text = text.replace(&self.name, lock).replace(&self.id, &format!("{claim:032x}"));
            let mut recorded = sqlx::raw_sql(AssertSqlSafe(text)).fetch_many(&mut link);
            while recorded.try_next().await?.is_some() {}
        }
        self.idle.lock().unwrap_or_else(PoisonError::into_inner).push(link);
        Ok(())
    }
}

impl LockClient for Replay {
    type Lock = String;
    type Held = u64;

    fn lock(&self, name: &str) -> String {
        hex(name)
    }

    async fn acquire(&self, lock: &String) -> Result<u64, BoxError> {
        let claim = self.claims.fetch_add(1, Ordering::Relaxed);
        self.replay(&self.acquire, lock, claim).await?;
        Ok(claim)
    }

    async fn release(&self, lock: &String, claim: u64) -> Result<(), BoxError> {
        self.replay(&self.release, lock, claim).await
    }
}

fn hex(text: &str) -> String {
    text.bytes().map(|byte| format!("{byte:02x}")).collect()
}

/// Records the queries of one Leasehold acquire and release through a proxy. Also returns their claim id.
async fn record(url: &str, name: &str) -> Result<([Vec<String>; 2], String), BoxError> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let server = super::address(url)?;
    let through = url.replace(&server, &listener.local_addr()?.to_string());
    let recorded = Queries::default();
    let tap = tokio::spawn(tap(listener, server, recorded.clone()));
    let client = Leasehold::connect(&through).await?;
    let take = || std::mem::take(&mut *recorded.lock().unwrap_or_else(PoisonError::into_inner));
    // The first lock also creates the tables and the name.
    client.lock(name).acquire().await?.release().await?;
    let (earlier, mut pairs) = (take().concat(), Vec::new());
    for _ in 0..RECORDINGS {
        let lease = client.lock(name).acquire().await?;
        let acquire = take();
        lease.release().await?;
        pairs.push([acquire, take()]);
    }
    client.close().await?;
    tap.abort();
    let pair = pairs.into_iter().min_by_key(|pair| pair[0].len() + pair[1].len()).unwrap_or_default();
    let [acquire, release] = pair.each_ref().map(|queries| queries.concat());
    let id = recording::claim_id(acquire.as_bytes(), release.as_bytes(), earlier.as_bytes())?;
    Ok((pair, String::from_utf8_lossy(id).into_owned()))
}

async fn tap(listener: TcpListener, server: String, recorded: Queries) -> std::io::Result<()> {
    loop {
        let (client, _) = listener.accept().await?;
        let server = TcpStream::connect(&server).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let ((from_client, mut to_client), (mut from_server, to_server)) =
            (client.into_split(), server.into_split());
        tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut to_client).await });
        tokio::spawn(forward(from_client, to_server, recorded.clone()));
    }
}

/// Forwards a client's packets and records its queries.
async fn forward(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, recorded: Queries) -> std::io::Result<()> {
    loop {
        let mut head = [0; 4];
        from.read_exact(&mut head).await?;
        let mut packet = vec![0; u32::from_le_bytes([head[0], head[1], head[2], 0]) as usize];
        from.read_exact(&mut packet).await?;
        if [head[3], *packet.first().unwrap_or(&0)] == QUERY {
            let text = String::from_utf8_lossy(&packet[1..]).into_owned();
            recorded.lock().unwrap_or_else(PoisonError::into_inner).push(text);
        }
        to.write_all(&[&head[..], &packet].concat()).await?;
    }
}
