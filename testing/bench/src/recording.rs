//! Records the Redis commands that Leasehold sends for one acquire and release, so that a test can bound
//! their number and size.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use async_trait::async_trait;
use leasehold::{Clock, Leasehold};
use leasehold_core::StoreUrl;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_harness::BoxError;
use leasehold_redis::{Dial, RedisStore, Transport};
use redis::aio::MultiplexedConnection;
use redis::{Cmd, Value};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::resp;

/// A placeholder lock name. Its digits are replaced by the lock's number.
const NAME: &str = "bench-000000";
/// One hour in microseconds, which is longer than any round.
const AN_HOUR: u64 = 3_600_000_000;

/// A command with placeholders for the lock name and claim id.
#[derive(Debug, Clone)]
pub struct Template {
    /// The concatenated arguments. `ends` has the end offset of each.
    bytes: Vec<u8>,
    ends: Vec<usize>,
    /// The offsets of the lock name. `ids` has those of the claim id.
    names: Vec<usize>,
    ids: Vec<usize>,
}

/// The acquire and release commands.
#[derive(Debug, Clone)]
pub struct Commands {
    /// The commands of an acquire.
    pub acquire: Vec<Template>,
    /// The commands of a release.
    pub release: Vec<Template>,
}

impl Template {
    /// Creates a template from arguments that contain `id`.
    fn new(args: &[impl AsRef<[u8]>], id: &[u8]) -> Self {
        let mut bytes = Vec::new();
        let mut ends = Vec::new();
        for arg in args {
            bytes.extend_from_slice(arg.as_ref());
            ends.push(bytes.len());
        }
        let all = |part: &[u8]| (0..bytes.len()).filter(|at| bytes[*at..].starts_with(part)).collect();
        Self { names: all(NAME.as_bytes()), ids: all(id), bytes, ends }
    }

    /// Builds the command for a lock and claim, as cheaply as hand-written code would.
    #[must_use]
    pub fn command(&self, name: &str, claim: u64) -> Cmd {
        let mut bytes = self.bytes.clone();
        let id = format!("{claim:032x}");
        for (places, part) in [(&self.names, name), (&self.ids, &id)] {
            places.iter().for_each(|at| bytes[*at..][..part.len()].copy_from_slice(part.as_bytes()));
        }
        let mut command = Cmd::with_capacity(self.ends.len(), bytes.len());
        let mut begins = 0;
        for end in &self.ends {
            command.arg(&bytes[std::mem::replace(&mut begins, *end)..*end]);
        }
        command
    }
}

/// Returns the name of the lock with this number.
#[must_use]
pub fn name(lock: usize) -> String {
    format!("bench-{lock:06}")
}

/// Records the commands of one Leasehold acquire and release.
///
/// # Errors
///
/// Returns an error if the server does not respond, or the commands do not work when replayed.
pub async fn record(url: &str) -> Result<Commands, BoxError> {
    let sent = Arc::new(Mutex::new(Vec::new()));
    let store = RedisStore::open_through(
        &url.parse::<StoreUrl>()?,
        Clock::system(),
        Arc::new(Recorder(sent.clone())),
    )?;
    let client = Leasehold::builder().store(Arc::new(store));
    let take = || std::mem::take(&mut *sent.lock().ignore_poison());
    let lock = client.lock(NAME);
    // The first pair also loads the scripts.
    lock.acquire().await?.release().await?;
    let earlier = take();
    let lease = lock.acquire().await?;
    let acquire = take();
    lease.release().await?;
    let release = take();
    let id = claim_id(&acquire, &release, &earlier)?;
    let now = Clock::system().wall_micros();
    let templates = |sent: &[u8]| {
        let template = |args: Vec<Vec<u8>>| {
            Template::new(&args.into_iter().map(|arg| postpone_deadlines(arg, now)).collect::<Vec<_>>(), id)
        };
        resp::commands(sent).into_iter().map(template).collect()
    };
    let commands = Commands { acquire: templates(&acquire), release: templates(&release) };

    // A replay that the server refuses would look small.
    let mut connection = redis::Client::open(url)?.get_multiplexed_async_connection().await?;
    let lock = name(1);
    let claim = u64::from(std::process::id()) << 32;
    send(&mut connection, &commands.acquire, &lock, claim).await?;
    if client.lock(&lock).try_acquire().await?.is_some() {
        return Err("the replayed commands do not acquire the lock".into());
    }
    send(&mut connection, &commands.release, &lock, claim).await?;
    let free = client.lock(&lock).try_acquire().await?;
    free.ok_or("the replayed commands do not release the lock")?.release().await?;
    client.close().await?;
    Ok(commands)
}

/// Finds the claim id: 32 hex digits that an acquire and its release share, and that an earlier lock lacks.
fn claim_id<'a>(acquire: &[u8], release: &'a [u8], earlier: &[u8]) -> Result<&'a [u8], BoxError> {
    let has = |sent: &[u8], id: &[u8]| sent.windows(id.len()).any(|part| part == id);
    let mut candidates = release.windows(32).filter(|id| id.iter().all(u8::is_ascii_hexdigit));
    let id = candidates.find(|id| has(acquire, id) && !has(earlier, id));
    Ok(id.ok_or("the recorded commands contain no claim id")?)
}

/// Sends the commands of an acquire or a release, in one round trip.
pub(crate) async fn send(
    connection: &mut MultiplexedConnection,
    templates: &[Template],
    lock: &str,
    claim: u64,
) -> Result<(), BoxError> {
    let _reply: Value = if let [template] = templates {
        template.command(lock, claim).query_async(connection).await?
    } else {
        let mut pipeline = redis::pipe();
        for template in templates {
            pipeline.add_command(template.command(lock, claim));
        }
        pipeline.query_async(connection).await?
    };
    Ok(())
}

/// Postpones near-future timestamps in an argument, so that the claim's execution deadline does not pass.
fn postpone_deadlines(mut arg: Vec<u8>, now: u64) -> Vec<u8> {
    const DIGITS: usize = 16;
    for at in 0..(arg.len() + 1).saturating_sub(DIGITS) {
        let time =
            std::str::from_utf8(&arg[at..at + DIGITS]).ok().and_then(|digits| digits.parse::<u64>().ok());
        if time.is_some_and(|time| time > now && time - now < AN_HOUR) {
            arg.splice(at..at + DIGITS, (now + 24 * AN_HOUR).to_string().into_bytes());
        }
    }
    arg
}

/// Opens connections that record what the client sends.
struct Recorder(Arc<Mutex<Vec<u8>>>);

#[async_trait]
impl Dial for Recorder {
    async fn dial(&self, host: &str, port: u16) -> io::Result<Box<dyn Transport>> {
        let stream = TcpStream::connect((host, port)).await?;
        stream.set_nodelay(true)?;
        Ok(Box::new(RecordingStream { stream, sent: self.0.clone() }))
    }
}

struct RecordingStream {
    stream: TcpStream,
    sent: Arc<Mutex<Vec<u8>>>,
}

impl AsyncRead for RecordingStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, into)
    }
}

impl AsyncWrite for RecordingStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        if let Poll::Ready(Ok(count)) = &written {
            self.sent.lock().ignore_poison().extend_from_slice(&bytes[..*count]);
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
