//! Gives each request of a client one fault in turn, while a second client asks for the same work.
//!
//! The store is the one that `LEASEHOLD_TEST_STORE` names, or Redis. `LEASEHOLD_TEST_CASE` selects cases by their label.
#![expect(clippy::unwrap_used, reason = "test helpers fail the test by panicking")]
#![cfg_attr(xtask, heavy)]

mod client;
mod poolers;
mod scene;
mod sweep;

#[path = "../command"]
#[expect(dead_code, unused_imports, reason = "shared with other test targets")]
mod command {
    pub(crate) mod fixture;
    pub(crate) mod store;
    pub(crate) mod tools;
}

#[path = "../extended"]
#[expect(dead_code, reason = "shared with other test targets")]
mod extended {
    pub(crate) mod backend;
    pub(crate) mod runner;
    pub(crate) mod sandbox;
}

use command::{fixture, tools};
use extended::{backend, runner, sandbox};
use leasehold_testbed::faults::proxy::{Fault, Protocol};

use crate::backend::Store;
use crate::client::Work;
use crate::scene::Phase;

const FAULTS: [Fault; 3] = [Fault::LostReply, Fault::WithheldReply, Fault::LateRequest];

fn selected_store() -> Store {
    match std::env::var("LEASEHOLD_TEST_STORE").as_deref().unwrap_or("redis") {
        "redis" => Store::Redis,
        "redlock" => Store::Redlock,
        "zookeeper" => Store::Zookeeper,
        "etcd" => Store::Etcd,
        "postgres" => Store::Postgres,
        "mariadb" => Store::MariaDb,
        "mysql" => Store::MySql,
        "kubernetes" => Store::Kubernetes,
        "mongodb" => Store::MongoDb,
        other => panic!("LEASEHOLD_TEST_STORE={other}: expected a store with a server"),
    }
}

#[test]
#[cfg_attr(xtask, each_store, without(sqlite))]
fn a_lock_has_one_holder() {
    sweep::run(selected_store(), Work::Lock, &Phase::ALL, &FAULTS);
}

#[test]
#[cfg_attr(xtask, each_store, without(sqlite), tier(full))]
fn a_waiter_gets_its_turn() {
    sweep::run(selected_store(), Work::HeldLock, &[Phase::Before], &FAULTS);
}

#[test]
#[cfg_attr(xtask, each_store, without(sqlite))]
fn a_shared_lease_lets_nobody_in() {
    sweep::run(selected_store(), Work::SharedLease, &Phase::ALL, &FAULTS);
}

#[test]
#[cfg_attr(xtask, each_store, without(sqlite))]
fn an_idempotent_call_runs_once() {
    sweep::run(selected_store(), Work::IdempotentCall, &Phase::ALL, &FAULTS);
}

#[test]
#[cfg_attr(xtask, each_store, without(sqlite))]
fn a_job_runs_once() {
    sweep::run(selected_store(), Work::Job, &Phase::ALL, &FAULTS);
}

#[test]
#[cfg_attr(xtask, each_store, without(sqlite))]
fn a_firing_runs_once() {
    sweep::run(selected_store(), Work::Firing, &Phase::ALL, &FAULTS);
}

/// Replaces each reply in turn, those of the login too, with an error that no list knows.
fn sweep_unknown_errors(store: Store, work: Work, phases: &[Phase]) {
    let protocol = match store {
        Store::Redis | Store::Redlock => Protocol::Redis,
        Store::Postgres => Protocol::Postgres,
        Store::MariaDb | Store::MySql => Protocol::MySql,
        other => panic!("the proxy cannot word an error of {other:?}"),
    };
    sweep::run(store, work, phases, &[Fault::UnknownError(protocol)]);
}

#[test]
fn a_job_runs_once_after_an_unknown_error_on_postgres() {
    sweep_unknown_errors(Store::Postgres, Work::Job, &Phase::ALL);
}

#[test]
#[cfg_attr(xtask, each_store, without(sqlite, zookeeper, etcd, kubernetes, mongodb), tier(full))]
fn all_work_survives_an_unknown_error() {
    for work in [Work::Lock, Work::SharedLease, Work::IdempotentCall, Work::Job, Work::Firing] {
        sweep_unknown_errors(selected_store(), work, &Phase::ALL);
    }
    sweep_unknown_errors(selected_store(), Work::HeldLock, &[Phase::Before]);
}

/// The renewer and the run each move the lease's node to their own session when they renew it.
#[test]
fn a_shared_lease_survives_the_lost_reply_to_a_move_on_zookeeper() {
    sweep::run(Store::Zookeeper, Work::SharedLease, &[Phase::During], &[Fault::LostReply]);
}
