//! Counts what the server does for a request.

use leasehold_core::Clock;

use crate::faults::{Server, command};

/// Starts a server whose clock stands still, and returns it with its time.
pub(super) fn frozen(options: &[&str]) -> Option<(Server, u64)> {
    let server = Server::with_clock(options).map_err(leasehold_testbed::servers::skip).ok()?;
    let now = Clock::system().wall_micros();
    server.set_time(now);
    Some((server, now))
}

/// What the server has done for one request.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Work {
    pub(super) commands: usize,
    pub(super) arguments: usize,
    pub(super) elements_read: usize,
}

/// Watches the commands of a request. The server does not report the size of a reply, so each range is read once more.
pub(super) async fn work_of(server: &Server, request: impl Future) -> Work {
    let mut monitor = server.connect();
    redis::cmd("MONITOR").exec(&mut monitor).unwrap();
    request.await;
    let _: String = command(server, &["ECHO", "done"]);
    let mut work = Work::default();
    loop {
        let line: String = redis::from_redis_value(monitor.recv_response().unwrap()).unwrap();
        let (source, quoted) = line.split_once("] \"").unwrap();
        let words: Vec<&str> = quoted.trim_end_matches('"').split("\" \"").collect();
        if words[0] == "ECHO" {
            return work;
        }
        if source.ends_with("lua") || words[0] == "EVALSHA" {
            work.commands += 1;
            work.arguments += words.len();
        }
        if words[0].contains("RANGE") || words[0] == "HGETALL" {
            work.elements_read += command::<Vec<String>>(server, &words).len();
        }
    }
}
