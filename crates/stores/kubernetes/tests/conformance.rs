//! Runs the conformance suite against an API server, in real time. Each case has a namespace with only the shipped Role.
#![cfg_attr(xtask, heavy)]

use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use leasehold_conformance::{Check, Fixture, Suite};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_kubernetes::open;
use leasehold_testbed::servers::kubernetes::Kubernetes;
use leasehold_testbed::servers::require;

fn main() -> ExitCode {
    // Started by the first case, and stopped here.
    let shared = Arc::<Mutex<Option<Kubernetes>>>::default();
    let for_cases = shared.clone();
    let subject = move || std::future::ready(fixture(&for_cases));
    let missing = require("kube-apiserver").err().map(|missing| missing.to_string());
    let exit_code = Suite::new("Kubernetes", subject).unless(missing).as_one().main();
    shared.lock().ignore_poison().take();
    exit_code
}

fn fixture(shared: &Mutex<Option<Kubernetes>>) -> Check<Fixture> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let mut shared = shared.lock().ignore_poison();
    let cluster = match &mut *shared {
        Some(cluster) => cluster,
        none => none.insert(Kubernetes::start()?),
    };
    let namespace = format!("case-{}", NEXT.fetch_add(1, Ordering::Relaxed));
    let user = serde_json::json!({"token": cluster.add_namespace(&namespace)?});
    let url = format!("{}&timeout=30s", cluster.url_as(&namespace, cluster.api.address(), &user)).parse()?;
    Ok(Fixture::new(open(&url)?).second(open(&url)?).trims_skips_first().observes_expiry())
}
