//! An in-process Redis with the commands, scripting and protocol that the lock store needs.
//!
//! It is tested against a real server with random commands.

mod commands;
mod keys;
mod reply;
mod script;

use std::cell::{Cell, OnceCell, RefCell};
use std::fmt;
use std::rc::{Rc, Weak};
use std::time::Duration;

use leasehold_core::{BootTime, Clock};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::sync::{mpsc, watch};

use keys::Keys;
pub use reply::Reply;
use reply::take_request;
use script::Scripts;

const FULL: &str = "OOM command not allowed when used memory > 'maxmemory'.";

/// A simulated server. Single-threaded, like Redis.
pub struct Server {
    clock: Clock,
    keys: RefCell<Keys>,
    scripts: OnceCell<Scripts>,
    hearers: RefCell<Vec<Hearer>>,
    next: Cell<u64>,
    /// Whether the server is out of memory.
    full: Cell<bool>,
    /// Whether the running script has written. After that, its commands are not refused for lack of memory.
    written: Cell<bool>,
    started: Cell<BootTime>,
    phase: watch::Sender<Phase>,
}

/// A channel subscriber.
struct Hearer {
    connection: u64,
    channel: Vec<u8>,
    told: mpsc::UnboundedSender<Reply>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Phase {
    frozen: bool,
    down: bool,
    /// The restart count.
    life: u64,
}

impl Server {
    /// Creates an empty server that uses this clock.
    #[must_use]
    pub fn new(clock: Clock) -> Rc<Self> {
        Rc::new_cyclic(|me: &Weak<Self>| {
            let scripts = OnceCell::new();
            match Scripts::of(me) {
                Ok(new) => drop(scripts.set(new)),
                Err(error) => tracing::error!(%error, "no Lua"),
            }
            Self {
                started: Cell::new(clock.now()),
                clock,
                keys: RefCell::default(),
                scripts,
                hearers: RefCell::default(),
                next: Cell::default(),
                full: Cell::default(),
                written: Cell::default(),
                phase: watch::Sender::default(),
            }
        })
    }

    /// Returns the server's clock, which can be stepped.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Returns whether the server accepts connections.
    #[must_use]
    pub fn is_up(&self) -> bool {
        !self.phase.borrow().down
    }

    /// Freezes or resumes the server. Connections stay open.
    pub fn freeze(&self, frozen: bool) {
        self.phase.send_modify(|phase| phase.frozen = frozen);
    }

    /// Stops the server and closes its connections.
    pub fn stop(&self) {
        self.phase.send_modify(|phase| phase.down = true);
        self.hearers.borrow_mut().clear();
    }

    /// Restarts the server as a new process, without its data if `forgets` is set.
    pub fn start(&self, forgets: bool) {
        if forgets {
            self.keys.borrow_mut().clear();
        }
        self.forget_scripts();
        self.started.set(self.clock.now());
        self.phase.send_modify(|phase| *phase = Phase { life: phase.life + 1, ..Phase::default() });
    }

    /// Sets whether commands that need memory are refused.
    pub fn fill(&self, full: bool) {
        self.full.set(full);
    }

    /// Deletes all keys.
    pub fn flush(&self) {
        self.keys.borrow_mut().clear();
    }

    /// Flushes the script cache.
    pub fn forget_scripts(&self) {
        if let Some(scripts) = self.scripts.get() {
            scripts.forget();
        }
    }

    /// Returns the live keys with their remaining TTLs in milliseconds.
    pub fn keys(&self) -> Vec<(String, Option<i64>)> {
        let keys = self.at_this_time();
        keys.list().map(|(key, left)| (String::from_utf8_lossy(key).into_owned(), left)).collect()
    }

    fn at_this_time(&self) -> std::cell::RefMut<'_, Keys> {
        let mut keys = self.keys.borrow_mut();
        keys.turn_to(i64::try_from(self.clock.wall_micros() / 1000).unwrap_or(i64::MAX));
        keys
    }

    /// Serves a connection until it closes or the server stops.
    pub async fn serve(self: Rc<Self>, wire: DuplexStream) {
        let mut phase = self.phase.subscribe();
        let life = phase.borrow().life;
        tokio::select! {
            biased;
            _ = phase.wait_for(|phase| phase.down || phase.life != life) => {}
            () = self.talk(wire) => {}
        }
    }

    async fn talk(&self, mut wire: DuplexStream) {
        let connection = self.next.get();
        self.next.set(connection + 1);
        let (told, mut heard) = mpsc::unbounded_channel::<Reply>();
        let (mut read, mut out) = (Vec::new(), Vec::new());
        loop {
            tokio::select! {
                biased;
                // The sender is a local variable, so the channel never closes.
                Some(reply) = heard.recv() => reply.write(&mut out),
                read = wire.read_buf(&mut read) => if !matches!(read, Ok(1..)) { break },
            }
            self.awake().await;
            loop {
                match take_request(&mut read) {
                    Ok(Some(words)) => self.answer(connection, &told, &words, &mut out),
                    Ok(None) => break,
                    Err(_) => return,
                }
            }
            if wire.write_all(&out).await.is_err() {
                break;
            }
            out.clear();
        }
        self.hearers.borrow_mut().retain(|hearer| hearer.connection != connection);
    }

    /// Waits until the server is not frozen.
    async fn awake(&self) {
        // Cannot fail, because `self` owns the sender.
        drop(self.phase.subscribe().wait_for(|phase| !phase.frozen).await);
    }

    fn answer(
        &self,
        connection: u64,
        told: &mpsc::UnboundedSender<Reply>,
        words: &[Vec<u8>],
        out: &mut Vec<u8>,
    ) {
        let Some((verb, words)) = words.split_first() else { return };
        let verb = String::from_utf8_lossy(verb).to_uppercase();
        match verb.as_str() {
            "SUBSCRIBE" | "UNSUBSCRIBE" => {
                for channel in words {
                    let mut hearers = self.hearers.borrow_mut();
                    hearers.retain(|hearer| hearer.connection != connection || hearer.channel != *channel);
                    if verb == "SUBSCRIBE" {
                        hearers.push(Hearer { connection, channel: channel.clone(), told: told.clone() });
                    }
                    let count = hearers.iter().filter(|hearer| hearer.connection == connection).count();
                    let count = Reply::Number(i64::try_from(count).unwrap_or(i64::MAX));
                    Reply::Many(vec![Reply::text(verb.to_lowercase()), Reply::text(channel), count])
                        .write(out);
                }
            }
            // A subscribed connection gets a different reply format.
            "PING" if self.hearers.borrow().iter().any(|hearer| hearer.connection == connection) => {
                Reply::Many(vec![Reply::text("pong"), Reply::text("")]).write(out);
            }
            _ => self.obey(&verb, words).write(out),
        }
    }

    /// Executes one command.
    pub fn obey(&self, verb: &str, words: &[Vec<u8>]) -> Reply {
        match (verb, self.scripts.get(), words.split_first()) {
            ("EVAL" | "EVALSHA", Some(scripts), Some((script, words))) => {
                self.written.set(false);
                if verb == "EVAL" {
                    return scripts.run(script, words);
                }
                scripts.run_known(&String::from_utf8_lossy(script).to_lowercase(), words)
            }
            ("PING", ..) => Reply::Status("PONG".into()),
            ("ROLE", ..) => {
                Reply::Many(vec![Reply::text("master"), Reply::Number(0), Reply::Many(Vec::new())])
            }
            ("INFO", ..) => Reply::text(self.about()),
            ("WAIT", ..) => Reply::Number(0),
            ("SELECT" | "CLIENT", ..) => Reply::ok(),
            _ => {
                self.written.set(false);
                self.obey_keys(verb, words)
            }
        }
    }

    /// Executes a command from a script.
    fn obey_script(&self, words: &[Vec<u8>]) -> Reply {
        let Some((verb, words)) = words.split_first() else {
            return Reply::Error("ERR Please specify at least one argument for this redis lib call".into());
        };
        self.obey_keys(&String::from_utf8_lossy(verb).to_uppercase(), words)
    }

    fn obey_keys(&self, verb: &str, words: &[Vec<u8>]) -> Reply {
        match (verb, words) {
            ("TIME", _) => {
                let now = self.clock.wall_micros();
                let [seconds, micros] =
                    [now / 1_000_000, now % 1_000_000].map(|part| Reply::text(part.to_string()));
                return Reply::Many(vec![seconds, micros]);
            }
            ("PUBLISH", [channel, text]) => return self.publish(channel, text),
            _ => {}
        }
        if let Some(needs_memory) = commands::writes(verb) {
            if self.full.get() && needs_memory.0 && !self.written.get() {
                return Reply::Error(FULL.into());
            }
            self.written.set(true);
        }
        match commands::obey(&mut self.at_this_time(), verb, words) {
            Some(said) => said.unwrap_or_else(Reply::Error),
            None => Reply::Error(format!("ERR unknown command '{verb}'")),
        }
    }

    fn publish(&self, channel: &[u8], text: &[u8]) -> Reply {
        let hearers = self.hearers.borrow();
        let hearers = hearers.iter().filter(|hearer| hearer.channel == channel);
        let message = || Reply::Many(vec![Reply::text("message"), Reply::text(channel), Reply::text(text)]);
        let heard = hearers.filter(|hearer| hearer.told.send(message()).is_ok()).count();
        Reply::Number(i64::try_from(heard).unwrap_or(i64::MAX))
    }

    fn about(&self) -> String {
        let life = self.phase.borrow().life;
        let up: Duration = self.clock.now().since(self.started.get());
        format!(
            "# Server\r\nredis_version:7.2.4\r\nrun_id:{life:040x}\r\nuptime_in_seconds:{}\r\n",
            up.as_secs()
        )
    }

    /// Takes a free lock with `SET NX PX`, as a third-party client would.
    pub fn take(&self, key: &str, text: &str, lasting: Duration) {
        let words =
            [key, text, "NX", "PX", &lasting.as_millis().to_string()].map(|word| word.as_bytes().to_vec());
        // If the lock is held, the client gives up.
        drop(self.obey("SET", &words));
    }

    /// Returns whether `key` has the value `text`.
    pub fn has(&self, key: &str, text: &str) -> bool {
        self.obey("GET", &[key.into()]) == Reply::text(text)
    }

    /// Evicts a key, as Redis does under memory pressure.
    pub fn evict(&self, key: &str) -> bool {
        self.at_this_time().remove(key.as_bytes())
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("phase", &*self.phase.borrow()).finish_non_exhaustive()
    }
}
