//! A proxy that counts round trips: it holds replies back until both sides have nothing more to send.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::spawn;
use std::time::Duration;

/// The silence that ends a round trip. It does not count while a watched process has work to do.
const QUIET: Duration = Duration::from_millis(15);

/// A reply and its client, or `None` for a request.
type Traffic = Option<(Arc<TcpStream>, Vec<u8>)>;

pub(super) struct RoundTrips {
    pub(super) address: SocketAddr,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    count: AtomicUsize,
    watched: Mutex<Vec<u32>>,
}

impl State {
    /// Whether a thread of a watched process is running or waiting for a processor.
    fn is_busy(&self) -> bool {
        let watched = self.watched.lock().unwrap();
        let threads = watched.iter().flat_map(|pid| std::fs::read_dir(format!("/proc/{pid}/task"))).flatten();
        threads
            .flatten()
            .flat_map(|thread| std::fs::read_to_string(thread.path().join("stat")))
            .any(|stat| stat.contains(") R "))
    }
}

impl RoundTrips {
    /// Starts the proxy. Its threads end with the process.
    pub(super) fn to(server: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let state = Arc::<State>::default();
        let (traffic, seen) = channel();
        let shared = state.clone();
        spawn(move || release_replies(&seen, &shared));
        spawn(move || listener.incoming().for_each(|client| connect(client.unwrap(), server, &traffic)));
        Self { address, state }
    }

    /// Waits for this process too, so that a loaded machine does not split one round trip into several.
    pub(super) fn watch(&self, pid: u32) {
        self.state.watched.lock().unwrap().push(pid);
    }

    pub(super) fn count(&self) -> usize {
        self.state.count.load(Ordering::SeqCst)
    }
}

fn connect(client: TcpStream, server: SocketAddr, traffic: &Sender<Traffic>) {
    let client = Arc::new(client);
    let server = Arc::new(TcpStream::connect(server).unwrap());
    [&client, &server].iter().for_each(|stream| stream.set_nodelay(true).unwrap());
    let from = client.clone();
    let to = server.clone();
    let requests = traffic.clone();
    let replies = traffic.clone();
    spawn(move || {
        each_piece(&from, |piece| drop((requests.send(None), (&*to).write_all(piece))));
        drop(to.shutdown(Shutdown::Both));
    });
    spawn(move || each_piece(&server, |piece| drop(replies.send(Some((client.clone(), piece.to_vec()))))));
}

fn each_piece(mut stream: &TcpStream, each: impl Fn(&[u8])) {
    let mut buffer = vec![0; 1 << 16];
    while let Ok(length @ 1..) = stream.read(&mut buffer) {
        each(&buffer[..length]);
    }
}

fn release_replies(seen: &Receiver<Traffic>, state: &State) {
    let mut held = Vec::new();
    let mut has_request = false;
    loop {
        match seen.recv_timeout(QUIET) {
            Ok(None) => has_request = true,
            Ok(Some(reply)) => held.push(reply),
            Err(RecvTimeoutError::Timeout) if held.is_empty() || state.is_busy() => {}
            Err(RecvTimeoutError::Timeout) => {
                state.count.fetch_add(std::mem::take(&mut has_request).into(), Ordering::SeqCst);
                held.drain(..).for_each(|(client, reply)| drop((&*client).write_all(&reply)));
            }
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}
