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
    subscribers: RefCell<Vec<Subscriber>>,
    next: Cell<u64>,
    /// Whether the server is out of memory.
    full: Cell<bool>,
    /// Whether the running script has written. After that, its commands are not refused for lack of memory.
    written: Cell<bool>,
    started: Cell<BootTime>,
    phase: watch::Sender<Phase>,
}

/// A channel subscriber.
struct Subscriber {
    connection: u64,
    channel: Vec<u8>,
    sender: mpsc::UnboundedSender<Reply>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Phase {
    frozen: bool,
    down: bool,
    /// The restart count.
    generation: u64,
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
                subscribers: RefCell::default(),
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
        self.subscribers.borrow_mut().clear();
    }

    /// Restarts the server as a new process, without its data if `loses_data` is set.
    pub fn start(&self, loses_data: bool) {
        if loses_data {
            self.keys.borrow_mut().clear();
        }
        self.flush_scripts();
        self.started.set(self.clock.now());
        self.phase
            .send_modify(|phase| *phase = Phase { generation: phase.generation + 1, ..Phase::default() });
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
    pub fn flush_scripts(&self) {
        if let Some(scripts) = self.scripts.get() {
            scripts.forget();
        }
    }

    /// Returns the live keys with their remaining TTLs in milliseconds.
    pub fn keys(&self) -> Vec<(String, Option<i64>)> {
        let keys = self.current_keys();
        keys.list().map(|(key, ttl)| (String::from_utf8_lossy(key).into_owned(), ttl)).collect()
    }

    fn current_keys(&self) -> std::cell::RefMut<'_, Keys> {
        let mut keys = self.keys.borrow_mut();
        keys.set_time(i64::try_from(self.clock.wall_micros() / 1000).unwrap_or(i64::MAX));
        keys
    }

    /// Serves a connection until it closes or the server stops.
    pub async fn serve(self: Rc<Self>, wire: DuplexStream) {
        let mut phase = self.phase.subscribe();
        let generation = phase.borrow().generation;
        tokio::select! {
            biased;
            _ = phase.wait_for(|phase| phase.down || phase.generation != generation) => {}
            () = self.handle_connection(wire) => {}
        }
    }

    async fn handle_connection(&self, mut wire: DuplexStream) {
        let connection = self.next.get();
        self.next.set(connection + 1);
        let (sender, mut pushed) = mpsc::unbounded_channel::<Reply>();
        let mut read = Vec::new();
        let mut out = Vec::new();
        loop {
            tokio::select! {
                biased;
                // The sender is a local variable, so the channel never closes.
                Some(reply) = pushed.recv() => reply.write(&mut out),
                read = wire.read_buf(&mut read) => if !matches!(read, Ok(1..)) { break },
            }
            self.awake().await;
            loop {
                match take_request(&mut read) {
                    Ok(Some(args)) => self.answer(connection, &sender, &args, &mut out),
                    Ok(None) => break,
                    Err(_) => return,
                }
            }
            if wire.write_all(&out).await.is_err() {
                break;
            }
            out.clear();
        }
        self.subscribers.borrow_mut().retain(|subscriber| subscriber.connection != connection);
    }

    /// Waits until the server is not frozen.
    async fn awake(&self) {
        // Cannot fail, because `self` owns the sender.
        drop(self.phase.subscribe().wait_for(|phase| !phase.frozen).await);
    }

    fn answer(
        &self,
        connection: u64,
        sender: &mpsc::UnboundedSender<Reply>,
        args: &[Vec<u8>],
        out: &mut Vec<u8>,
    ) {
        let Some((command, args)) = args.split_first() else { return };
        let command = String::from_utf8_lossy(command).to_uppercase();
        match command.as_str() {
            "SUBSCRIBE" | "UNSUBSCRIBE" => {
                for channel in args {
                    let mut subscribers = self.subscribers.borrow_mut();
                    subscribers.retain(|subscriber| {
                        subscriber.connection != connection || subscriber.channel != *channel
                    });
                    if command == "SUBSCRIBE" {
                        subscribers.push(Subscriber {
                            connection,
                            channel: channel.clone(),
                            sender: sender.clone(),
                        });
                    }
                    let count =
                        subscribers.iter().filter(|subscriber| subscriber.connection == connection).count();
                    let count = Reply::Number(i64::try_from(count).unwrap_or(i64::MAX));
                    Reply::Array(vec![Reply::text(command.to_lowercase()), Reply::text(channel), count])
                        .write(out);
                }
            }
            // A subscribed connection gets a different reply format.
            "PING"
                if self.subscribers.borrow().iter().any(|subscriber| subscriber.connection == connection) =>
            {
                Reply::Array(vec![Reply::text("pong"), Reply::text("")]).write(out);
            }
            _ => self.execute(&command, args).write(out),
        }
    }

    /// Executes one command.
    pub fn execute(&self, command: &str, args: &[Vec<u8>]) -> Reply {
        match (command, self.scripts.get(), args.split_first()) {
            ("EVAL" | "EVALSHA", Some(scripts), Some((script, args))) => {
                self.written.set(false);
                if command == "EVAL" {
                    return scripts.run(script, args);
                }
                scripts.run_known(&String::from_utf8_lossy(script).to_lowercase(), args)
            }
            ("PING", ..) => Reply::Status("PONG".into()),
            ("ROLE", ..) => {
                Reply::Array(vec![Reply::text("master"), Reply::Number(0), Reply::Array(Vec::new())])
            }
            ("INFO", ..) => Reply::text(self.about()),
            ("WAIT", ..) => Reply::Number(0),
            ("SELECT" | "CLIENT", ..) => Reply::ok(),
            _ => {
                self.written.set(false);
                self.execute_key_command(command, args)
            }
        }
    }

    /// Executes a command from a script.
    fn execute_in_script(&self, args: &[Vec<u8>]) -> Reply {
        let Some((command, args)) = args.split_first() else {
            return Reply::Error("ERR Please specify at least one argument for this redis lib call".into());
        };
        self.execute_key_command(&String::from_utf8_lossy(command).to_uppercase(), args)
    }

    fn execute_key_command(&self, command: &str, args: &[Vec<u8>]) -> Reply {
        match (command, args) {
            ("TIME", _) => {
                let now = self.clock.wall_micros();
                let [seconds, micros] =
                    [now / 1_000_000, now % 1_000_000].map(|part| Reply::text(part.to_string()));
                return Reply::Array(vec![seconds, micros]);
            }
            ("PUBLISH", [channel, text]) => return self.publish(channel, text),
            _ => {}
        }
        if let Some(needs_memory) = commands::writes(command) {
            if self.full.get() && needs_memory.0 && !self.written.get() {
                return Reply::Error(FULL.into());
            }
            self.written.set(true);
        }
        match commands::execute(&mut self.current_keys(), command, args) {
            Some(output) => output.unwrap_or_else(Reply::Error),
            None => Reply::Error(format!("ERR unknown command '{command}'")),
        }
    }

    fn publish(&self, channel: &[u8], text: &[u8]) -> Reply {
        let subscribers = self.subscribers.borrow();
        let subscribers = subscribers.iter().filter(|subscriber| subscriber.channel == channel);
        let message = || Reply::Array(vec![Reply::text("message"), Reply::text(channel), Reply::text(text)]);
        let pushed = subscribers.filter(|subscriber| subscriber.sender.send(message()).is_ok()).count();
        Reply::Number(i64::try_from(pushed).unwrap_or(i64::MAX))
    }

    fn about(&self) -> String {
        let generation = self.phase.borrow().generation;
        let up: Duration = self.clock.now().since(self.started.get());
        format!(
            "# Server\r\nredis_version:7.2.4\r\nrun_id:{generation:040x}\r\nuptime_in_seconds:{}\r\n",
            up.as_secs()
        )
    }

    /// Takes a free lock with `SET NX PX`, as a third-party client would.
    pub fn take(&self, key: &str, text: &str, duration: Duration) {
        let args =
            [key, text, "NX", "PX", &duration.as_millis().to_string()].map(|arg| arg.as_bytes().to_vec());
        // If the lock is held, the client gives up.
        drop(self.execute("SET", &args));
    }

    /// Returns whether `key` has the value `text`.
    pub fn has(&self, key: &str, text: &str) -> bool {
        self.execute("GET", &[key.into()]) == Reply::text(text)
    }

    /// Evicts a key, as Redis does under memory pressure.
    pub fn evict(&self, key: &str) -> bool {
        self.current_keys().remove(key.as_bytes())
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("phase", &*self.phase.borrow()).finish_non_exhaustive()
    }
}
