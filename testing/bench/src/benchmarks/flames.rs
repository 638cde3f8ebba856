//! Profiles the whole machine for each benchmark that has a target and a server.

use leasehold_harness::BoxError;
use leasehold_harness::servers::standalone::{Kind, Standalone};

use super::{Chart, Table};
use crate::metrics::format_number;
use crate::perf::{CLIENTS, IDLE, KERNEL, SERVER, Samples};
use crate::protocol::RoundRequest;
use crate::runner::{Budget, Runner};
use crate::subjects::{HOLDER, LEASEHOLD, LEASEHOLD_FAIR};

/// A workload.
#[derive(Clone, Copy)]
enum Load {
    /// This many tasks, each with its own lock.
    Uncontended(usize),
    /// This many tasks in one process, contending for one lock.
    ContendedTasks(usize),
    /// This many processes, contending for one lock.
    ContendedProcesses(usize),
    /// This many held leases, each renewed once.
    Held(usize),
}

const LOADS: &[(Kind, &[(&str, Load)])] = &[
    (
        Kind::Redis,
        &[
            ("Redis, one task", Load::Uncontended(1)),
            ("Redis, 16 processes contend", Load::ContendedProcesses(16)),
            ("Redis, 16 tasks contend", Load::ContendedTasks(16)),
            ("Redis, 256 tasks", Load::Uncontended(256)),
        ],
    ),
    (Kind::Redis, &[("Redis, 300,000 held leases", Load::Held(300_000))]),
    (
        Kind::Etcd,
        &[
            ("etcd, 16 tasks", Load::Uncontended(16)),
            ("etcd, 16 processes contend", Load::ContendedProcesses(16)),
        ],
    ),
    (
        Kind::Zookeeper,
        &[
            ("ZooKeeper, 16 tasks", Load::Uncontended(16)),
            ("ZooKeeper, 16 processes contend", Load::ContendedProcesses(16)),
        ],
    ),
    (
        Kind::Postgres,
        &[
            ("PostgreSQL, 64 tasks", Load::Uncontended(64)),
            ("PostgreSQL, 16 processes contend", Load::ContendedProcesses(16)),
        ],
    ),
    (Kind::Mariadb, &[("MariaDB, 16 processes contend", Load::ContendedProcesses(16))]),
];

pub(super) fn measure(budget: Budget) -> Result<Vec<Table>, BoxError> {
    let (mut rows, mut flames) = (Vec::new(), Vec::new());
    let cores = std::thread::available_parallelism()?.get() as f64;
    for (kind, loads) in LOADS {
        let site = Standalone::open(*kind, 32)?;
        for (name, load) in *loads {
            let Some((samples, rate)) = sample(&site.url(), *load, budget)? else {
                println!("skipping flame graphs: perf is missing or may not profile all processes");
                return Ok(Vec::new());
            };
            let of =
                |who| [samples.part(&[who]) - samples.part(&[who, KERNEL]), samples.part(&[who, KERNEL])];
            let micros =
                [of(CLIENTS), of(SERVER)].into_iter().flatten().map(|part| part * cores * 1e6 / rate);
            rows.push((*name, micros.chain([100.0 * samples.part(&[IDLE])]).map(format_number).collect()));
            flames.push((*name, samples));
        }
    }
    Ok(vec![Table {
        file: "flames",
        title: "System-wide CPU profile",
        text: "CPU microseconds per Leasehold lock or renewal, from samples of the whole machine. Where idle \
             time is low, the benchmark is CPU-bound. In the flame graphs, width is the share of total \
             time; the rows show the process group, the program or library, and the function.",
        columns: vec!["clients", "client kernel", "server", "server kernel", "idle, %"],
        rows,
        chart: Chart::Flames("flame graphs of the whole machine", flames),
        targets: Vec::new(),
    }])
}

/// Returns the profile and throughput of one round, after a warm-up round.
fn sample(url: &str, load: Load, budget: Budget) -> Result<Option<(Samples, f64)>, BoxError> {
    let (subject, processes, request, millis) = match load {
        Load::Uncontended(tasks) => (LEASEHOLD, 1, RoundRequest::uncontended(tasks), 2 * budget.millis),
        Load::ContendedTasks(tasks) => (LEASEHOLD, 1, RoundRequest::contended(tasks), 2 * budget.millis),
        Load::ContendedProcesses(processes) => {
            (LEASEHOLD_FAIR, processes, RoundRequest::contended(1), 2 * budget.millis)
        }
        Load::Held(leases) => (HOLDER, 1, RoundRequest::uncontended(leases), 10_000),
    };
    let (mut runner, request) =
        (Runner::open(&[subject], processes, url)?, RoundRequest { millis, ..request });
    runner.run_once(subject, &request)?;
    Samples::during(&runner.pids(), || Ok(runner.run_once(subject, &request)?.0.rate))
}
