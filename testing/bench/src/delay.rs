//! A TCP proxy that holds back each reply for a fixed time, and counts sequential round trips.
//!
//! The harness's proxy uses tokio's timers, which tick once per millisecond. This one is a single thread with a
//! precise timer, and takes little CPU time from the subjects.

use std::collections::VecDeque;
use std::io::{self, PipeReader, PipeWriter, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::thread::JoinHandle;
use std::time::Duration;

use leasehold::Clock;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};

/// Event keys. Lower keys are indices of streams: a client at each even index, followed by its server.
const LISTENER: u64 = u64::MAX;
const TIMER: u64 = u64::MAX - 1;
const STOP: u64 = u64::MAX - 2;

/// A running proxy, which ends on drop.
#[derive(Debug)]
pub(crate) struct DelayProxy {
    address: SocketAddr,
    /// Closing it ends the thread.
    running: PipeWriter,
    thread: JoinHandle<io::Result<u32>>,
}

impl DelayProxy {
    pub(crate) fn start(server: SocketAddr, delay: Duration) -> io::Result<Self> {
        let (listener, (stop, running)) = (TcpListener::bind("127.0.0.1:0")?, io::pipe()?);
        let address = listener.local_addr()?;
        let thread = std::thread::spawn(move || forward(&listener, server, delay, &stop));
        Ok(Self { address, running, thread })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Ends the proxy. Returns the number of sequential round trips, or the error that ended it earlier.
    ///
    /// A request is one round trip later than the latest reply that any connection had received before it. TCP's
    /// handshake does not count, but a server's greeting does.
    pub(crate) fn stop(self) -> io::Result<u32> {
        drop(self.running);
        self.thread.join().map_err(|_| io::Error::other("the proxy panicked"))?
    }
}

fn forward(
    listener: &TcpListener,
    server: SocketAddr,
    delay: Duration,
    stop: &PipeReader,
) -> io::Result<u32> {
    let poller = epoll::create(CreateFlags::CLOEXEC)?;
    let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?;
    let watch = |source: &dyn AsFd, key| epoll::add(&poller, source, EventData::new_u64(key), EventFlags::IN);
    watch(listener, LISTENER)?;
    watch(stop, STOP)?;
    // Edge-triggered, so that the timer need not be read.
    epoll::add(&poller, &timer, EventData::new_u64(TIMER), EventFlags::IN | EventFlags::ET)?;
    let (mut streams, mut replies) = (Vec::<TcpStream>::new(), VecDeque::new());
    let (mut events, mut buffer) = (Vec::with_capacity(256), vec![0; 1 << 16]);
    let (clock, mut armed) = (Clock::system(), None);
    // The round trips so far, and the one that each connection is in.
    let (mut trips, mut current) = (0, Vec::new());
    loop {
        rustix::io::retry_on_intr(|| epoll::wait(&poller, spare_capacity(&mut events), None))?;
        for event in events.drain(..) {
            match event.data.u64() {
                STOP => return Ok(trips),
                TIMER => armed = None,
                LISTENER => {
                    current.push(trips + 1);
                    for stream in [listener.accept()?.0, TcpStream::connect(server)?] {
                        stream.set_nodelay(true)?;
                        watch(&stream, streams.len() as u64)?;
                        streams.push(stream);
                    }
                }
                key => {
                    let (from, to) = (key as usize, key as usize ^ 1);
                    let bytes = streams[from].read(&mut buffer).map_or(&[][..], |count| &buffer[..count]);
                    if bytes.is_empty() {
                        epoll::delete(&poller, &streams[from])?;
                    }
                    if from < to {
                        current[from / 2] = trips + 1;
                        pass_on(&streams[to], bytes);
                    } else {
                        let trip = if bytes.is_empty() { 0 } else { current[from / 2] };
                        replies.push_back((clock.now().after(delay), to, trip, bytes.to_vec()));
                    }
                }
            }
        }
        while let Some((due, to, trip, bytes)) = replies.front() {
            let left = due.since(clock.now());
            if !left.is_zero() {
                if armed.replace(*due) != Some(*due) {
                    let it_value = Timespec::try_from(left).map_err(io::Error::other)?;
                    let once = Itimerspec { it_interval: Timespec::default(), it_value };
                    timerfd_settime(&timer, TimerfdTimerFlags::empty(), &once)?;
                }
                break;
            }
            trips = trips.max(*trip);
            pass_on(&streams[*to], bytes);
            replies.pop_front();
        }
    }
}

/// Writes the bytes, or closes the stream if there are none. An error needs no handling: reading that stream fails next.
fn pass_on(mut stream: &TcpStream, bytes: &[u8]) {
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
        assert_eq!(proxy.stop().unwrap(), 2);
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
        assert_eq!(proxy.stop().unwrap(), 3);
    }

    #[test]
    fn delivers_a_reply_before_the_close_that_follows_it() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = DelayProxy::start(listener.local_addr().unwrap(), Duration::from_millis(20)).unwrap();
        let client = TcpStream::connect(proxy.address()).unwrap();
        listener.accept().unwrap().0.write_all(b"bye").unwrap();
        assert_eq!(io::read_to_string(client).unwrap(), "bye");
        assert_eq!(proxy.stop().unwrap(), 1);
    }
}
