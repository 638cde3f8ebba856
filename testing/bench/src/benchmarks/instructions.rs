//! Counts instructions per lock operation with Valgrind. The counts do not depend on machine load.
//! See <https://valgrind.org/docs/manual/cg-manual.html> for the output format.

use std::path::Path;
use std::process::Command;

use leasehold_harness::Trouble;
use leasehold_harness::servers::find;
use leasehold_harness::servers::redis::{Redis, url};

use super::{Picture, Table};
use crate::runner::Effort;
use crate::metrics::short;
use crate::protocol::Order;
use crate::process::Player;
use crate::subjects::{
    BY_HAND, OURS, OURS_TRYING, RAW, RAW_COUNTING, RAW_LEAST, RAW_REENTRANT, RAW_SPEAKING, RSLOCK, Subject,
};

/// Function categories. A function belongs to the first one with a pattern that occurs in its name.
const OWNERS: [(&str, &[&str]); 6] = [
    ("heap and copies", &["malloc", "free", "realloc", "memcpy", "memmove", "unlink_chunk", "__rust_"]),
    ("formatting", &["core::fmt", "core::str"]),
    ("our store", &["leasehold_redis"]),
    ("our engine", &["leasehold::", "leasehold_core"]),
    ("crate `redis`", &["redis::", "combine::"]),
    ("tokio", &["tokio"]),
];
const TASKS: usize = 256;

pub(super) fn measure(effort: Effort) -> Result<Vec<Table>, Trouble> {
    if find("valgrind").is_none() {
        println!("skipping instruction counts: valgrind is missing");
        return Ok(Vec::new());
    }
    let order = Order { millis: 3 * effort.millis, ..Order::apart(TASKS) };
    Ok(vec![of_the_server(&order)?, of_the_client(&order)?])
}

fn of_the_server(order: &Order) -> Result<Table, Trouble> {
    let mut bars = Vec::new();
    for subject in [RAW, RAW_COUNTING, RAW_REENTRANT, RAW_LEAST, RAW_SPEAKING, OURS] {
        let counts = tempfile::NamedTempFile::new()?;
        let mut server = Redis { under: valgrind(counts.path()), ..Redis::default() }.start()?;
        let pairs = lap(subject, &mut command(subject, &url(&server))?, order)?;
        server.signal(rustix::process::Signal::TERM)?;
        while server.runs() {
            std::thread::yield_now();
        }
        let all: f64 = by_owner(&std::fs::read_to_string(counts.path())?).iter().sum();
        bars.push((subject.name, all / pairs));
    }
    let plain = bars[0].1;
    Ok(Table {
        file: "server",
        title: "Redis: server instructions per lock",
        text: "The cost of each guarantee. A token from `INCR` goes backwards if the server loses data, so Leasehold's tokens also use the server's clock. Leasehold checks the queue, and keeps a tombstone so that a duplicate or late claim is not granted again. Its scripts also report the holder and carry what a claim needs to wait. In the last row, the locks of many tasks are batched into one script call.",
        columns: vec!["instructions", "relative to the first row"],
        rows: bars.iter().map(|(name, count)| (*name, vec![short(*count), short(count / plain)])).collect(),
        picture: Picture::Bars("server instructions per lock", bars),
        aims: Vec::new(),
    })
}

fn of_the_client(order: &Order) -> Result<Table, Trouble> {
    let server = Redis::default().start()?;
    let (mut rows, mut bars) = (Vec::new(), Vec::new());
    let alone = &Order { tasks: 1, ..order.clone() };
    let many = [OURS, BY_HAND, RSLOCK].map(|subject| (subject.name, subject, order));
    let one = [
        ("**Leasehold**, one task", OURS, alone),
        ("**Leasehold**, one task, `attempt()`", OURS_TRYING, alone),
    ];
    for (name, subject, order) in many.into_iter().chain(one) {
        let counts = tempfile::NamedTempFile::new()?;
        let (under, plain) = (valgrind(counts.path()), command(subject, &url(&server))?);
        let mut counted = Command::new(&under[0]);
        let pairs =
            lap(subject, counted.args(&under[1..]).arg(plain.get_program()).args(plain.get_args()), order)?;
        let each = by_owner(&std::fs::read_to_string(counts.path())?).map(|count| count / pairs);
        let all = each.iter().sum();
        rows.push((name, each.into_iter().chain([all]).map(short).collect()));
        bars.push((name, all));
    }
    Ok(Table {
        file: "client",
        title: "Redis: client instructions per lock",
        text: "Grouped by the function that executes them, excluding the kernel.",
        columns: OWNERS.iter().map(|(owner, _)| *owner).chain(["other", "all"]).collect(),
        rows,
        picture: Picture::Bars("client instructions per lock", bars),
        aims: Vec::new(),
    })
}

/// Returns the command prefix that writes a program's instruction counts to `file`.
fn valgrind(file: &Path) -> Vec<String> {
    let out = format!("--cachegrind-out-file={}", file.display());
    ["valgrind", "--log-file=/dev/null", "--tool=cachegrind", "--cache-sim=no", &out]
        .map(str::to_owned)
        .to_vec()
}

fn command(subject: Subject, url: &str) -> Result<Command, Trouble> {
    Ok(subject.command(url)?.ok_or("the subject is not installed")?)
}

/// Runs one round and returns the number of operations.
fn lap(subject: Subject, command: &mut Command, order: &Order) -> Result<f64, Trouble> {
    let mut player = Player::start(subject.name, command)?;
    player.go(order)?;
    let pairs = player.told()?.pairs;
    player.end()?;
    Ok(pairs as f64)
}

/// Sums instructions per category. The last entry is for uncategorized functions.
fn by_owner(counts: &str) -> [f64; OWNERS.len() + 1] {
    let (mut sums, mut owner) = ([0.0; OWNERS.len() + 1], OWNERS.len());
    for line in counts.lines() {
        if let Some(function) = line.strip_prefix("fn=") {
            let owns = |(_, words): &(_, &[&str])| words.iter().any(|word| function.contains(word));
            owner = OWNERS.iter().position(owns).unwrap_or(OWNERS.len());
        } else if line.starts_with(|first: char| first.is_ascii_digit()) {
            sums[owner] += line.split(' ').nth(1).and_then(|count| count.parse().ok()).unwrap_or(0.0);
        }
    }
    sums
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_instruction_is_counted_once() {
        let counts = "events: Ir\nfl=a.c\nfn=_int_malloc\n7 10\n8 5\nfn=leasehold_redis::x\n0 3\nfn=main\n1 2\nsummary: 20";
        assert_eq!(by_owner(counts), [15.0, 0.0, 3.0, 0.0, 0.0, 0.0, 2.0]);
    }
}
