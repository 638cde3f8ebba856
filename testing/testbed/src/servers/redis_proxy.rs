//! A proxy in front of real Redis servers that enforces the documented rules of other products.

mod lua54;

use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;

use crc::{CRC_16_XMODEM, Crc};
use leasehold_core::poison::IgnorePoison as _;

use self::lua54::Interpreter;
use super::redis::LOGIN;

/// Lua that precedes each script. It passes every command to `refusal` first, and `pcall` cannot catch the result.
const GUARD: &str = "local real = redis \
    local function guard(run) return function(...) \
        local text = refusal(...) if text then error(text) end return run(...) end end \
    local redis = {call = guard(real.call), pcall = guard(real.pcall)} ";
const REFUSE_UNDECLARED: &str = "local function refusal(name, ...) \
    if name == 'TIME' or name == 'PUBLISH' or name == 'SPUBLISH' then return end \
    local declared, keys = {}, (name == 'DEL' or name == 'EXISTS' or name == 'MGET') and {...} or {(...)} \
    for _, key in ipairs(KEYS) do declared[key] = true end \
    for _, key in ipairs(keys) do \
        if not declared[key] then return 'script tried accessing undeclared key, key: ' .. key end end end ";
const REFUSE_TIME: &str = "local function refusal(name) \
    return name == 'TIME' and 'This Redis command is not allowed from script' end ";

/// What the proxy does differently from a single Redis.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// Scripts may use only the keys that they declare, as on Dragonfly.
    DeclaredKeys,
    /// Also, they run in Lua 5.4, and get times and scores as numbers, as on Dragonfly. This needs `lua5.4`.
    Lua54,
    /// Scripts may not call `TIME`.
    NoTimeInScripts,
    /// The keys of a script must be in the same slot, as behind Tair's proxy.
    OneSlot,
    /// Also, the key of each `redis.call` must be written as `KEYS[n]`, as with Tair's `script_check_enable`.
    ScriptCheck,
    /// A script goes to the shard of its first key, whatever its other keys are.
    FirstKey,
    /// The same, and braces in a key have no meaning.
    FirstKeyWithoutTags,
}

/// A running proxy. It has no `ROLE`, and sends commands without a key to the first shard.
#[derive(Debug)]
pub struct RedisProxy(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    address: SocketAddr,
    rule: Rule,
    shards: Vec<SocketAddr>,
    /// The hash of each script that a client has sent, and the hash of what was passed on.
    hashes: Mutex<HashMap<Vec<u8>, Vec<u8>>>,
    /// What runs the scripts, if the server does not.
    interpreter: Option<Mutex<Interpreter>>,
    script_lock: Arc<Mutex<()>>,
    has_split_keys: AtomicBool,
    stopped: AtomicBool,
}

impl RedisProxy {
    /// Starts a proxy in front of one or more servers.
    ///
    /// # Errors
    ///
    /// Fails if it cannot listen, or cannot start Lua.
    pub fn start(rule: Rule, shards: &[SocketAddr]) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let address = listener.local_addr()?;
        let shards = shards.to_vec();
        let interpreter = (rule == Rule::Lua54).then(Interpreter::start).transpose()?.map(Mutex::new);
        let hashes = Mutex::default();
        let proxy = Self(Arc::new(Shared {
            address,
            rule,
            shards,
            hashes,
            interpreter,
            script_lock: Arc::default(),
            has_split_keys: false.into(),
            stopped: false.into(),
        }));
        let shared = proxy.0.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten().take_while(|_| !shared.stopped.load(Ordering::SeqCst))
            {
                let shared = shared.clone();
                thread::spawn(move || shared.serve(&client));
            }
        });
        Ok(proxy)
    }

    /// Returns the store URL, with a timeout that suits a busy machine.
    #[must_use]
    pub fn url(&self) -> String {
        format!("redis://{LOGIN}{}?timeout=30s", self.0.address)
    }

    /// Sets whether scripts with several keys are refused, as they are while a slot migrates.
    pub fn split_keys(&self, are_split: bool) {
        self.0.has_split_keys.store(are_split, Ordering::SeqCst);
    }

    /// Returns the lock that is held while a script runs in Lua 5.4.
    #[must_use]
    pub fn script_lock(&self) -> Arc<Mutex<()>> {
        self.0.script_lock.clone()
    }

    /// Returns the source of each script that has run in Lua 5.4.
    #[must_use]
    pub fn scripts(&self) -> Vec<String> {
        self.0.interpreter.as_ref().map(|lua| lua.lock().ignore_poison().scripts()).unwrap_or_default()
    }
}

impl Drop for RedisProxy {
    fn drop(&mut self) {
        self.0.stopped.store(true, Ordering::SeqCst);
        // Wake the listener.
        drop(TcpStream::connect(self.0.address));
    }
}

impl Shared {
    fn serve(&self, mut client: &TcpStream) -> io::Result<()> {
        client.set_nodelay(true)?;
        let connect = |shard| TcpStream::connect(shard).map(BufReader::new);
        let mut shards = self.shards.iter().map(connect).collect::<io::Result<Vec<_>>>()?;
        let mut requests = BufReader::new(client);
        loop {
            let request = redis::parse_redis_value(&read_frame(&mut requests)?).map_err(io::Error::other)?;
            let mut words: Vec<Vec<u8>> = redis::from_redis_value(request).map_err(io::Error::other)?;
            if let Some(error) = self.refusal(&words) {
                client.write_all(format!("-ERR {error}\r\n").as_bytes())?;
                continue;
            }
            if keys_of(&words).len() > 1 && self.has_split_keys.load(Ordering::SeqCst) {
                client.write_all(b"-TRYAGAIN Multiple keys request during rehashing of slot\r\n")?;
                continue;
            }
            self.guard_script(&mut words);
            let command = redis::Cmd::new().arg(&words).get_packed_command();
            if words[0] == b"AUTH" {
                for shard in &mut shards[1..] {
                    shard.get_mut().write_all(&command)?;
                    read_frame(shard)?;
                }
            }
            let shard = &mut shards[keys_of(&words).first().map_or(0, |key| self.shard_of(key))];
            if let Some(lua) = self.interpreter.as_ref().filter(|_| words[0].starts_with(b"EVAL")) {
                let running = self.script_lock.lock().ignore_poison();
                let reply = lua.lock().ignore_poison().run(&words, shard)?;
                drop(running);
                client.write_all(&reply)?;
                continue;
            }
            shard.get_mut().write_all(&command)?;
            if words[0] == b"SUBSCRIBE" {
                return relay(requests, shard.get_ref());
            }
            client.write_all(&read_frame(shard)?)?;
        }
    }

    fn refusal(&self, words: &[Vec<u8>]) -> Option<&'static str> {
        let keys = keys_of(words);
        let checks_slots = matches!(self.rule, Rule::OneSlot | Rule::ScriptCheck);
        match words.first()?.as_slice() {
            b"ROLE" => Some("unknown command 'ROLE'"),
            b"EVAL" | b"EVALSHA" if checks_slots && keys.is_empty() => {
                Some("for redis cluster, eval/evalsha number of keys can't be negative or zero")
            }
            b"EVAL" | b"EVALSHA" if checks_slots && keys.iter().any(|key| slot(key) != slot(&keys[0])) => {
                Some("eval/evalsha command keys must be in same slot")
            }
            b"EVAL" if self.rule == Rule::ScriptCheck && has_computed_key(&words[1]) => Some(
                "bad lua script for redis cluster, all the keys that the script uses should be passed using the KEYS array",
            ),
            _ => None,
        }
    }

    fn guard_script(&self, words: &mut [Vec<u8>]) {
        let refusal = match self.rule {
            Rule::DeclaredKeys | Rule::Lua54 => REFUSE_UNDECLARED,
            Rule::NoTimeInScripts => REFUSE_TIME,
            Rule::OneSlot | Rule::ScriptCheck | Rule::FirstKey | Rule::FirstKeyWithoutTags => return,
        };
        let [name, script, ..] = words else { return };
        let mut hashes = self.hashes.lock().ignore_poison();
        let hash = |source: &str| redis::Script::new(source).get_hash().as_bytes().to_vec();
        if name == b"EVAL" {
            let source = String::from_utf8_lossy(script);
            let guarded = [refusal, GUARD, &source].concat();
            hashes.insert(hash(&source), hash(&guarded));
            *script = guarded.into_bytes();
        } else if name == b"EVALSHA" {
            *script = hashes.get(script).cloned().unwrap_or_else(|| vec![b'0'; 40]);
        }
    }

    fn shard_of(&self, key: &[u8]) -> usize {
        let hashed = if self.rule == Rule::FirstKeyWithoutTags { key } else { tag(key) };
        // The last byte alone, so that numbered keys are certain to be spread.
        usize::from(hashed.last().copied().unwrap_or(0)) % self.shards.len()
    }
}

/// Returns the keys of a script, or the first key of another command.
fn keys_of(words: &[Vec<u8>]) -> &[Vec<u8>] {
    let keys = match words.first().map(Vec::as_slice) {
        Some(b"EVAL" | b"EVALSHA") => {
            let count = words.get(2).and_then(|count| std::str::from_utf8(count).ok()?.parse::<usize>().ok());
            count.and_then(|count| words.get(3..3 + count))
        }
        Some(b"AUTH" | b"SUBSCRIBE" | b"PUBLISH" | b"SCAN" | b"INFO" | b"CONFIG") => None,
        _ => words.get(1..2),
    };
    keys.unwrap_or_default()
}

/// Returns the part of a key that decides its shard.
fn tag(key: &[u8]) -> &[u8] {
    let in_braces = || Some(std::str::from_utf8(key).ok()?.split_once('{')?.1.split_once('}')?.0);
    in_braces().filter(|tag| !tag.is_empty()).map_or(key, str::as_bytes)
}

fn slot(key: &[u8]) -> u16 {
    static CRC16: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);
    CRC16.checksum(tag(key)) % 16_384
}

fn has_computed_key(source: &[u8]) -> bool {
    String::from_utf8_lossy(source).split("redis.call(").skip(1).any(|call| {
        let after_name = call.trim_start_matches(|c: char| c == '\'' || c.is_ascii_uppercase());
        !after_name.starts_with(')') && !after_name.starts_with(", KEYS[")
    })
}

/// Reads one RESP2 value and returns its bytes.
fn read_frame(from: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut frame = Vec::new();
    let mut elements = 1;
    while elements > 0 {
        let start = frame.len();
        if from.read_until(b'\n', &mut frame)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        elements -= 1;
        match (frame[start], String::from_utf8_lossy(&frame[start + 1..]).trim_end().parse::<u64>()) {
            (b'*', Ok(count)) => elements += count,
            (b'$', Ok(length)) => drop(from.by_ref().take(length + 2).read_to_end(&mut frame)?),
            _ => {}
        }
    }
    Ok(frame)
}

/// Copies bytes in both directions until either side closes.
fn relay(mut requests: BufReader<&TcpStream>, shard: &TcpStream) -> io::Result<()> {
    let client = *requests.get_ref();
    thread::scope(|scope| {
        scope.spawn(|| {
            drop(io::copy(&mut &*shard, &mut &*client));
            client.shutdown(Shutdown::Both)
        });
        drop(io::copy(&mut requests, &mut &*shard));
        shard.shutdown(Shutdown::Both)
    })
}
