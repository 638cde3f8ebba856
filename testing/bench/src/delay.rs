//! A TCP proxy that holds back each reply for a fixed time.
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
    thread: JoinHandle<io::Result<()>>,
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

    /// Ends the proxy. Returns the error that ended it earlier, if any.
    pub(crate) fn stop(self) -> io::Result<()> {
        drop(self.running);
        self.thread.join().map_err(|_| io::Error::other("the proxy panicked"))?
    }
}

fn forward(listener: &TcpListener, server: SocketAddr, delay: Duration, stop: &PipeReader) -> io::Result<()> {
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
    loop {
        rustix::io::retry_on_intr(|| epoll::wait(&poller, spare_capacity(&mut events), None))?;
        for event in events.drain(..) {
            match event.data.u64() {
                STOP => return Ok(()),
                TIMER => armed = None,
                LISTENER => {
                    for stream in [listener.accept()?.0, TcpStream::connect(server)?] {
                        stream.set_nodelay(true)?;
                        watch(&stream, streams.len() as u64)?;
                        streams.push(stream);
                    }
                }
                key => {
                    let (from, to) = (key as usize, key as usize ^ 1);
                    // A failed write needs no handling: reading that stream fails next.
                    match streams[from].read(&mut buffer) {
                        Ok(0) | Err(_) => {
                            epoll::delete(&poller, &streams[from])?;
                            drop(streams[to].shutdown(Shutdown::Both));
                        }
                        Ok(count) if from < to => drop(streams[to].write_all(&buffer[..count])),
                        Ok(count) => {
                            replies.push_back((clock.now().after(delay), to, buffer[..count].to_vec()))
                        }
                    }
                }
            }
        }
        while let Some((due, to, bytes)) = replies.front() {
            let left = due.since(clock.now());
            if !left.is_zero() {
                if armed.replace(*due) != Some(*due) {
                    let it_value = Timespec::try_from(left).map_err(io::Error::other)?;
                    let once = Itimerspec { it_interval: Timespec::default(), it_value };
                    timerfd_settime(&timer, TimerfdTimerFlags::empty(), &once)?;
                }
                break;
            }
            drop(streams[*to].write_all(bytes));
            replies.pop_front();
        }
    }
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
        proxy.stop().unwrap();
    }
}
