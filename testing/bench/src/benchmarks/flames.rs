//! Profiles the whole machine for each benchmark that has a target and a server.

use leasehold_harness::Trouble;
use leasehold_harness::servers::standalone::{Kind, Site};

use super::{Picture, Table};
use crate::runner::{Effort, Field};
use crate::metrics::short;
use crate::protocol::Order;
use crate::perf::{CLIENTS, IDLE, KERNEL, SERVER, Samples};
use crate::subjects::{HOLDER, OURS, OURS_FAIR};

/// A workload.
#[derive(Clone, Copy)]
enum Load {
    /// This many tasks, each with its own lock.
    Apart(usize),
    /// This many tasks in one process, contending for one lock.
    Inside(usize),
    /// This many processes, contending for one lock.
    Between(usize),
    /// This many held leases, each renewed once.
    Held(usize),
}

const LOADS: &[(Kind, &[(&str, Load)])] = &[
    (
        Kind::Redis,
        &[
            ("Redis, one task", Load::Apart(1)),
            ("Redis, 16 processes contend", Load::Between(16)),
            ("Redis, 16 tasks contend", Load::Inside(16)),
            ("Redis, 256 tasks", Load::Apart(256)),
        ],
    ),
    (Kind::Redis, &[("Redis, 300,000 held leases", Load::Held(300_000))]),
    (Kind::Etcd, &[("etcd, 16 tasks", Load::Apart(16)), ("etcd, 16 processes contend", Load::Between(16))]),
    (
        Kind::Zookeeper,
        &[("ZooKeeper, 16 tasks", Load::Apart(16)), ("ZooKeeper, 16 processes contend", Load::Between(16))],
    ),
    (
        Kind::Postgres,
        &[
            ("PostgreSQL, 64 tasks", Load::Apart(64)),
            ("PostgreSQL, 16 processes contend", Load::Between(16)),
        ],
    ),
    (Kind::Mariadb, &[("MariaDB, 16 processes contend", Load::Between(16))]),
];

pub(super) fn measure(effort: Effort) -> Result<Vec<Table>, Trouble> {
    let (mut rows, mut flames) = (Vec::new(), Vec::new());
    let cores = std::thread::available_parallelism()?.get() as f64;
    for (kind, loads) in LOADS {
        let site = Site::open(*kind, 32)?;
        for (name, load) in *loads {
            let Some((samples, rate)) = sample(&site.url(), *load, effort)? else {
                println!("skipping flame graphs: perf is missing or may not profile all processes");
                return Ok(Vec::new());
            };
            let of =
                |who| [samples.part(&[who]) - samples.part(&[who, KERNEL]), samples.part(&[who, KERNEL])];
            let micros =
                [of(CLIENTS), of(SERVER)].into_iter().flatten().map(|part| part * cores * 1e6 / rate);
            rows.push((*name, micros.chain([100.0 * samples.part(&[IDLE])]).map(short).collect()));
            flames.push((*name, samples));
        }
    }
    Ok(vec![Table {
        file: "flames",
        title: "System-wide CPU profile",
        text: "CPU microseconds per Leasehold lock or renewal, from samples of the whole machine. Where idle time is low, the benchmark is CPU-bound. In the flame graphs, width is the share of total time; the rows show the process group, the program or library, and the function.",
        columns: vec!["clients", "client kernel", "server", "server kernel", "idle, %"],
        rows,
        picture: Picture::Flames("flame graphs of the whole machine", flames),
        aims: Vec::new(),
    }])
}

/// Returns the profile and throughput of one round, after a warm-up round.
fn sample(url: &str, load: Load, effort: Effort) -> Result<Option<(Samples, f64)>, Trouble> {
    let (subject, processes, order, millis) = match load {
        Load::Apart(tasks) => (OURS, 1, Order::apart(tasks), 2 * effort.millis),
        Load::Inside(tasks) => (OURS, 1, Order::together(tasks), 2 * effort.millis),
        Load::Between(processes) => (OURS_FAIR, processes, Order::together(1), 2 * effort.millis),
        Load::Held(leases) => (HOLDER, 1, Order::apart(leases), 10_000),
    };
    let (mut field, order) = (Field::open(&[subject], processes, url)?, Order { millis, ..order });
    field.once(subject, &order)?;
    Samples::during(&field.pids(), || Ok(field.once(subject, &order)?.0.rate))
}
