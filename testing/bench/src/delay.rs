//! A TCP proxy that holds back each reply for a fixed time, and counts sequential round trips.
//!
//! The harness's proxy uses tokio's timers, which tick once per millisecond. This one is a single thread with a
//! precise timer, and takes little CPU time from the subjects.

use std::collections::VecDeque;
use std::io::{self, PipeReader, PipeWriter, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use leasehold::Clock;
use leasehold_core::BootTime;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::time::{
    ClockId, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, clock_gettime,
    timerfd_create, timerfd_settime,
};

/// Event keys. Lower keys are indices of streams: a client at each even index, followed by its server.
const LISTENER: u64 = u64::MAX;
const TIMER: u64 = u64::MAX - 1;
const STOP: u64 = u64::MAX - 2;

/// A running proxy, which ends on drop.
#[derive(Debug)]
pub(crate) struct DelayProxy {
    address: SocketAddr,
    server: SocketAddr,
    depth: Arc<AtomicU32>,
    /// Closing it ends the thread.
    running: PipeWriter,
    thread: JoinHandle<io::Result<Totals>>,
}

/// What a proxy has measured.
#[derive(Debug, Default)]
pub(crate) struct Totals {
    /// The number of sequential round trips.
    ///
    /// A request is one round trip later than the latest reply that any connection had received before it. TCP's
    /// handshake does not count, but a server's greeting does.
    pub(crate) trips: u32,
    pub(crate) replies: u32,
    /// How long the replies were held back, in all.
    pub(crate) delayed: Duration,
    pub(crate) cpu_time: Duration,
}

/// Bytes from the server, or none for a close.
struct Reply {
    arrived: BootTime,
    /// The key of the client's stream.
    to: usize,
    trip: u32,
    depth: u32,
    bytes: Vec<u8>,
}

impl DelayProxy {
    pub(crate) fn start(server: SocketAddr, delay: Duration) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?;
        let (stop, running) = io::pipe()?;
        let depth = Arc::new(AtomicU32::new(0));
        let shared = depth.clone();
        let thread = std::thread::spawn(move || forward(&listener, server, delay, &stop, &shared));
        Ok(Self { address, server, depth, running, thread })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns a URL of the server with the proxy's address in its place.
    pub(crate) fn reroute(&self, url: &str) -> String {
        url.replace(&self.server.to_string(), &self.address.to_string())
    }

    /// Returns the causal depth so far. It counts like [`Totals::trips`], except that whatever the server sends follows
    /// the latest request on any connection. A notification thus ends the round trip that a release began.
    pub(crate) fn depth(&self) -> u32 {
        self.depth.load(Ordering::SeqCst)
    }

    /// Ends the proxy. Returns its totals, or the error that ended it earlier.
    pub(crate) fn stop(self) -> io::Result<Totals> {
        drop(self.running);
        self.thread.join().map_err(|_| io::Error::other("the proxy panicked"))?
    }
}

fn forward(
    listener: &TcpListener,
    server: SocketAddr,
    delay: Duration,
    stop: &PipeReader,
    depth: &AtomicU32,
) -> io::Result<Totals> {
    let poller = epoll::create(CreateFlags::CLOEXEC)?;
    let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?;
    let watch = |source: &dyn AsFd, key| epoll::add(&poller, source, EventData::new_u64(key), EventFlags::IN);
    watch(listener, LISTENER)?;
    watch(stop, STOP)?;
    // Edge-triggered, so that the timer need not be read.
    epoll::add(&poller, &timer, EventData::new_u64(TIMER), EventFlags::IN | EventFlags::ET)?;
    // A stream that has ended is `None`.
    let mut streams = Vec::<Option<TcpStream>>::new();
    let mut replies = VecDeque::new();
    let mut events = Vec::with_capacity(256);
    let mut buffer = vec![0; 1 << 16];
    let clock = Clock::system();
    let mut armed = None;
    let mut totals = Totals::default();
    // The round trip that each connection is in.
    let mut current = Vec::new();
    let mut request_depth = 0;
    loop {
        rustix::io::retry_on_intr(|| epoll::wait(&poller, spare_capacity(&mut events), None))?;
        for event in events.drain(..) {
            match event.data.u64() {
                STOP => {
                    let cpu_time =
                        clock_gettime(ClockId::ThreadCPUTime).try_into().map_err(io::Error::other)?;
                    return Ok(Totals { cpu_time, ..totals });
                }
                TIMER => armed = None,
                LISTENER => {
                    current.push(totals.trips + 1);
                    request_depth = depth.load(Ordering::SeqCst) + 1;
                    for stream in [listener.accept()?.0, TcpStream::connect(server)?] {
                        stream.set_nodelay(true)?;
                        watch(&stream, streams.len() as u64)?;
                        streams.push(Some(stream));
                    }
                }
                key => {
                    let from = key as usize;
                    let to = from ^ 1;
                    let Some(stream) = &mut streams[from] else { continue };
                    let bytes = stream.read(&mut buffer).map_or(&[][..], |count| &buffer[..count]);
                    if bytes.is_empty() {
                        epoll::delete(&poller, &*stream)?;
                        streams[from] = None;
                    }
                    if from < to {
                        current[from / 2] = totals.trips + 1;
                        request_depth = depth.load(Ordering::SeqCst) + 1;
                        pass_on(streams[to].as_ref(), bytes);
                    } else {
                        let trip = if bytes.is_empty() { 0 } else { current[from / 2] };
                        let bytes = bytes.to_vec();
                        replies.push_back(Reply {
                            arrived: clock.now(),
                            to,
                            trip,
                            depth: request_depth,
                            bytes,
                        });
                    }
                }
            }
        }
        while let Some(reply) = replies.front() {
            let due = reply.arrived.after(delay);
            let now = clock.now();
            if now < due {
                if armed.replace(due) != Some(due) {
                    let it_value = Timespec::try_from(due.since(now)).map_err(io::Error::other)?;
                    let once = Itimerspec { it_interval: Timespec::default(), it_value };
                    timerfd_settime(&timer, TimerfdTimerFlags::empty(), &once)?;
                }
                break;
            }
            totals.trips = totals.trips.max(reply.trip);
            totals.replies += 1;
            totals.delayed += now.since(reply.arrived);
            depth.fetch_max(reply.depth, Ordering::SeqCst);
            pass_on(streams[reply.to].as_ref(), &reply.bytes);
            replies.pop_front();
        }
    }
}

/// Writes the bytes, or closes the stream if there are none. An error needs no handling: reading that stream fails next.
fn pass_on(stream: Option<&TcpStream>, bytes: &[u8]) {
    let Some(mut stream) = stream else { return };
    drop(if bytes.is_empty() { stream.shutdown(Shutdown::Both) } else { stream.write_all(bytes) });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwards_both_ways_and_passes_on_a_close() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = DelayProxy::start(listener.local_addr().unwrap(), Duration::from_millis(1)).unwrap();
        for _ in 0..2 {
            let mut client = TcpStream::connect(proxy.address()).unwrap();
            let (mut server, _) = listener.accept().unwrap();
            let mut bytes = [0; 4];
            client.write_all(b"ping").unwrap();
            server.read_exact(&mut bytes).unwrap();
            assert_eq!(&bytes, b"ping");
            [b"po", b"ng"].iter().for_each(|piece| server.write_all(*piece).unwrap());
            client.read_exact(&mut bytes).unwrap();
            assert_eq!(&bytes, b"pong");
            drop(client);
            assert_eq!(server.read(&mut bytes).unwrap(), 0);
        }
        assert_eq!(proxy.stop().unwrap().trips, 2);
    }

    #[test]
    fn concurrent_requests_share_a_round_trip() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = DelayProxy::start(listener.local_addr().unwrap(), Duration::from_millis(1)).unwrap();
        let connect = |()| (TcpStream::connect(proxy.address()).unwrap(), listener.accept().unwrap().0);
        let send = |mut from: &TcpStream, mut to: &TcpStream| {
            from.write_all(b"x").unwrap();
            to.read_exact(&mut [0]).unwrap();
        };
        let pairs = [(); 2].map(connect);
        for _ in 0..3 {
            pairs.iter().for_each(|(client, server)| send(client, server));
            pairs.iter().for_each(|(client, server)| send(server, client));
        }
        // Nobody waits for a request without a reply.
        send(&pairs[0].0, &pairs[0].1);
        assert_eq!(proxy.depth(), 3);
        // A notification on another connection adds to the depth only.
        send(&pairs[1].1, &pairs[1].0);
        assert_eq!(proxy.depth(), 4);
        assert_eq!(proxy.stop().unwrap().trips, 3);
    }

    #[test]
    fn delivers_a_reply_before_the_close_that_follows_it() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = DelayProxy::start(listener.local_addr().unwrap(), Duration::from_millis(20)).unwrap();
        let client = TcpStream::connect(proxy.address()).unwrap();
        listener.accept().unwrap().0.write_all(b"bye").unwrap();
        assert_eq!(io::read_to_string(client).unwrap(), "bye");
        assert_eq!(proxy.stop().unwrap().trips, 1);
    }
}
