//! Counts instructions per lock operation with Valgrind. The counts do not depend on machine load.
//! See <https://valgrind.org/docs/manual/cg-manual.html> for the output format.

use std::path::Path;
use std::process::Command;

use leasehold_harness::BoxError;
use leasehold_harness::servers::find;
use leasehold_harness::servers::redis::{Redis, url};

use super::{Chart, Table};
use crate::metrics::format_number;
use crate::process::SubjectProcess;
use crate::protocol::RoundRequest;
use crate::runner::Budget;
use crate::subjects::{
    HANDWRITTEN, LEASEHOLD, LEASEHOLD_ATTEMPT, RAW, RAW_COUNTING, RAW_MINIMAL, RAW_REENTRANT, RAW_REPLAY,
    RSLOCK, Subject,
};

/// Function categories. A function belongs to the first one with a pattern that occurs in its name.
const CATEGORIES: [(&str, &[&str]); 6] = [
    ("heap and copies", &["malloc", "free", "realloc", "memcpy", "memmove", "unlink_chunk", "__rust_"]),
    ("formatting", &["core::fmt", "core::str"]),
    ("our store", &["leasehold_redis"]),
    ("our engine", &["leasehold::", "leasehold_core"]),
    ("crate `redis`", &["redis::", "combine::"]),
    ("tokio", &["tokio"]),
];
const TASKS: usize = 256;

pub(super) fn measure(budget: Budget) -> Result<Vec<Table>, BoxError> {
    if find("valgrind").is_none() {
        println!("skipping instruction counts: valgrind is missing");
        return Ok(Vec::new());
    }
    let request = RoundRequest { millis: 3 * budget.millis, ..RoundRequest::uncontended(TASKS) };
    Ok(vec![server_table(&request)?, client_table(&request)?])
}

fn server_table(request: &RoundRequest) -> Result<Table, BoxError> {
    let mut bars = Vec::new();
    for subject in [RAW, RAW_COUNTING, RAW_REENTRANT, RAW_MINIMAL, RAW_REPLAY, LEASEHOLD] {
        let counts = tempfile::NamedTempFile::new()?;
        let mut server = Redis { wrapper: valgrind(counts.path()), ..Redis::default() }.start()?;
        let pairs = run_round(subject, &mut command(subject, &url(&server))?, request)?;
        server.signal(rustix::process::Signal::TERM)?;
        while server.is_running() {
            std::thread::yield_now();
        }
        let all: f64 = by_category(&std::fs::read_to_string(counts.path())?).iter().sum();
        bars.push((subject.name, all / pairs));
    }
    let plain = bars[0].1;
    Ok(Table {
        file: "server",
        title: "Redis: server instructions per lock",
        text: "The cost of each guarantee. A token from `INCR` goes backwards if the server loses data, so \
             Leasehold's tokens also use the server's clock. Leasehold checks the queue, and keeps a \
             tombstone so that a duplicate or late claim is not granted again. Its scripts also report the \
             holder and carry what a claim needs to wait. In the last row, the locks of many tasks are \
             batched into one script call.",
        columns: vec!["instructions", "relative to the first row"],
        rows: bars
            .iter()
            .map(|(name, count)| (*name, vec![format_number(*count), format_number(count / plain)]))
            .collect(),
        chart: Chart::Bars("server instructions per lock", bars),
        targets: Vec::new(),
    })
}

fn client_table(request: &RoundRequest) -> Result<Table, BoxError> {
    let server = Redis::default().start()?;
    let (mut rows, mut bars) = (Vec::new(), Vec::new());
    let single = &RoundRequest { tasks: 1, ..request.clone() };
    let many = [LEASEHOLD, HANDWRITTEN, RSLOCK].map(|subject| (subject.name, subject, request));
    let one = [
        ("**Leasehold**, one task", LEASEHOLD, single),
        ("**Leasehold**, one task, `attempt()`", LEASEHOLD_ATTEMPT, single),
    ];
    for (name, subject, request) in many.into_iter().chain(one) {
        let counts = tempfile::NamedTempFile::new()?;
        let (under, plain) = (valgrind(counts.path()), command(subject, &url(&server))?);
        let mut counted = Command::new(&under[0]);
        let pairs = run_round(
            subject,
            counted.args(&under[1..]).arg(plain.get_program()).args(plain.get_args()),
            request,
        )?;
        let each = by_category(&std::fs::read_to_string(counts.path())?).map(|count| count / pairs);
        let all = each.iter().sum();
        rows.push((name, each.into_iter().chain([all]).map(format_number).collect()));
        bars.push((name, all));
    }
    Ok(Table {
        file: "client",
        title: "Redis: client instructions per lock",
        text: "Grouped by the function that executes them, excluding the kernel.",
        columns: CATEGORIES.iter().map(|(category, _)| *category).chain(["other", "all"]).collect(),
        rows,
        chart: Chart::Bars("client instructions per lock", bars),
        targets: Vec::new(),
    })
}

/// Returns the command prefix that writes a program's instruction counts to `file`.
fn valgrind(file: &Path) -> Vec<String> {
    let out = format!("--cachegrind-out-file={}", file.display());
    ["valgrind", "--log-file=/dev/null", "--tool=cachegrind", "--cache-sim=no", &out]
        .map(str::to_owned)
        .to_vec()
}

fn command(subject: Subject, url: &str) -> Result<Command, BoxError> {
    Ok(subject.command(url)?.ok_or("the subject is not installed")?)
}

/// Runs one round and returns the number of operations.
fn run_round(subject: Subject, command: &mut Command, request: &RoundRequest) -> Result<f64, BoxError> {
    let mut child = SubjectProcess::start(subject.name, command)?;
    child.start_round(request)?;
    let pairs = child.read_result()?.pairs;
    child.end()?;
    Ok(pairs as f64)
}

/// Sums instructions per category. The last entry is for uncategorized functions.
fn by_category(counts: &str) -> [f64; CATEGORIES.len() + 1] {
    let (mut sums, mut category) = ([0.0; CATEGORIES.len() + 1], CATEGORIES.len());
    for line in counts.lines() {
        if let Some(function) = line.strip_prefix("fn=") {
            let owns = |(_, args): &(_, &[&str])| args.iter().any(|arg| function.contains(arg));
            category = CATEGORIES.iter().position(owns).unwrap_or(CATEGORIES.len());
        } else if line.starts_with(|first: char| first.is_ascii_digit()) {
            sums[category] += line.split(' ').nth(1).and_then(|count| count.parse().ok()).unwrap_or(0.0);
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
        assert_eq!(by_category(counts), [15.0, 0.0, 3.0, 0.0, 0.0, 0.0, 2.0]);
    }
}
