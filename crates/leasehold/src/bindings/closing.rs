//! Closing a client whose work may still be running, as when a framework chooses the order of a shutdown.

use std::future::pending;
use std::rc::Rc;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use leasehold_core::{Error, Result};
use tokio::sync::oneshot;

use crate::client::Leasehold;
use crate::client::close::{close_later, has_runs};
use crate::engine::thread::shutdown;
use crate::engine::{Command, Engine, panics};
use crate::lease::Lease;
use crate::primitives::election::term::Term;

/// The most locks that the warning names.
const MAX_NAMED: usize = 5;

/// Fails all waits and later acquires, tells leaders to stop, and finishes the pending releases. If no lease is held
/// and no job is running, this then closes the store, as [`Leasehold::close`] does.
///
/// Otherwise it logs a warning and returns. Leases are still renewed and can be released, jobs write their markers and
/// records, and the store is closed in the background after the last has ended. A second call does no harm.
pub async fn close_when_idle(client: &Leasehold) -> Result<()> {
    let owned = client.clone();
    let is_idle = client.client.on_engine(|engine| begin(engine, owned).boxed_local()).await;
    let closed = if matches!(is_idle, Ok(true)) { client.clone().close().await } else { is_idle.map(drop) };
    match closed {
        // It was closed already.
        Err(Error::Config(_)) => Ok(()),
        closed => closed,
    }
}

/// Returns whether the client is idle now.
async fn begin(engine: Rc<Engine>, client: Leasehold) -> bool {
    let is_first = !engine.closing.is_cancelled();
    shutdown::stop_acquiring(&engine).await;
    let held = engine.watchdog.unfinished();
    let is_idle = held.is_empty() && !has_runs(&client);
    if is_first && !held.is_empty() {
        let names =
            held.iter().take(MAX_NAMED).map(|lease| lease.name.as_str()).collect::<Vec<_>>().join(", ");
        panics::contain(|| {
            tracing::warn!(
                target: "leasehold::client",
                count = held.len(), %names, "the client was closed with leases held, and stays connected until they end"
            );
        });
    }
    // Also for an idle client, since the caller may have been cancelled.
    engine.spawn(close_later(engine.clone(), client));
    if !is_idle {
        shutdown::flush(&engine).await;
    }
    is_idle
}

/// Stops renewing a lease. It is lost when its TTL ends, and can be released until then.
pub(super) fn let_expire(lease: &Lease) {
    let shared = lease.shared().clone();
    // An engine that has stopped renews nothing.
    drop(lease.client().call(move |engine| shutdown::let_expire(engine, &shared)));
}

/// Lets leases expire whose holder has vanished, as a terminated thread has. Their `owner` is dropped only then, because
/// dropping it releases them.
pub fn abandon(leases: Vec<Lease>, owner: impl Send + 'static) {
    leases.iter().for_each(let_expire);
    let Some(client) = leases.first().map(|lease| lease.client().clone()) else { return };
    let expire = async move {
        join_all(leases.iter().map(Lease::lost)).await;
        drop(owner);
    };
    // An engine that has stopped renews and releases nothing.
    drop(client.call(move |engine| drop(engine.spawn(expire))));
}

/// Like [`abandon`], for a leader's term.
pub fn abandon_term(term: Term) {
    abandon(term.leases().into_iter().map(Lease::view).collect(), term);
}

/// Returns a future that ends when the client's thread does: after a close or after its last use, once no lease is left.
/// The future does not keep the client open.
pub fn stopped(client: &Leasehold) -> impl Future<Output = ()> + use<> {
    let (running, stopped) = oneshot::channel::<()>();
    let keep = move |_| pending().map(move |()| drop(running)).boxed_local();
    // An engine that has stopped drops the command, which ends the future too.
    drop(client.client.send(Command::Run(Box::new(keep))));
    stopped.map(drop)
}
