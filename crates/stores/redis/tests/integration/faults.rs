//! How locks behave under interference from the server, an administrator or another program.

use std::time::Duration;

use leasehold_conformance::direct::{end, granted, renewed as renew, waits};
use leasehold_core::{
    Claim, LockMode, LockName, Marker, MarkerKind, Owner, QueuePolicy, Release, Renewal, Token,
};
use leasehold_redis::RedisStore;
use leasehold_testbed::servers::patient;
use leasehold_testbed::wait;

/// Starts a server, or prints the reason and skips the test.
macro_rules! server {
    (without_login $(, $option:literal)*) => {
        match skip_reason() {
            None => Server::without_login(&[$($option),*]).unwrap(),
            Some(reason) => return leasehold_testbed::servers::skip(reason),
        }
    };
    ($($option:literal),*) => {
        match skip_reason() {
            None => Server::start(&[$($option),*]).unwrap(),
            Some(reason) => return leasehold_testbed::servers::skip(reason),
        }
    };
}

mod acl_advice;
mod batches;
mod clock;
mod connection;
mod cooldown;
mod data_loss;
mod direct;
mod eviction;
mod expiry;
mod foreign_keys;
mod forgotten_holder;
mod fresh_claims;
mod handoff;
mod key_rules;
mod ledger;
mod lost_leases;
mod lua54;
mod many_holders;
mod many_waiters;
mod maxmemory;
mod permissions;
mod quorum_node;
mod replicas;
mod restricted;
mod server_errors;
mod size_limits;
mod work;

use crate::support::claims::{
    cycle, direct_grant, fresh, fresh_grants, numbered, open_socket, settle, settle_all,
};
use crate::support::server::{Server, skip_reason};
use crate::support::take_calls;

/// A TTL longer than any test runs.
const LONG_TTL: Duration = Duration::from_secs(30);

fn store(server: &Server, options: &str) -> RedisStore {
    RedisStore::open(&patient(&format!("{}{options}", server.url())).parse().unwrap()).unwrap()
}

fn name(text: &str) -> LockName {
    LockName::parse(text).unwrap()
}

fn claim(text: &str) -> Claim {
    let owner = Owner { host: "web-1".to_owned(), program: "report.sh".to_owned(), ..Owner::default() };
    Claim { owner: owner.into(), ttl: LONG_TTL, ..crate::support::claims::claim(text, QueuePolicy::Any) }
}

fn shared(text: &str) -> Claim {
    Claim { lock_mode: LockMode::SHARED, ..claim(text) }
}

fn non_blocking(claim: Claim) -> Claim {
    Claim { queue_policy: QueuePolicy::Now, ..claim }
}

fn marker(key: &str) -> Marker {
    let by = "me".to_owned();
    let text = String::new();
    Marker {
        kind: MarkerKind::Once,
        name: name("job"),
        key: key.to_owned(),
        by,
        text,
        lasting: LONG_TTL,
        age: Duration::ZERO,
    }
}

async fn assert_renewed(store: &RedisStore, claim: &Claim, token: Token) {
    let kept = renew(store, claim, token).await.unwrap();
    assert!(matches!(kept, Renewal::Kept { .. }), "{}: {kept:?}", claim.name);
}

async fn assert_lost(store: &RedisStore, claim: &Claim, token: Token) {
    assert_eq!(
        renew(store, claim, token).await.unwrap(),
        Renewal::Lost,
        "{}: a lease that is gone must be lost",
        claim.name
    );
}

fn command<T: redis::FromRedisValue>(server: &Server, args: &[&str]) -> T {
    let (name, rest) = args.split_first().unwrap();
    redis::cmd(name).arg(rest).query(&mut server.connect()).unwrap()
}

fn info(server: &Server, section: &str) -> String {
    command(server, &["INFO", section])
}
