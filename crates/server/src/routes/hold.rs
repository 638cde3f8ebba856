//! Holds a lock while a connection is open, and streams its validity.

use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use axum::response::sse::Event;
use leasehold::LockName;

use super::App;
use super::call::{Call, answer};
use super::events::{Sender, event, stream};
use super::lease::{Granted, Held, name_to_acquire, parse_request, until_refused};
use crate::access::{Caller, Right};
use crate::leases::Acquired;
use crate::leases::request::Request;
use crate::net::Peer;
use crate::problem::{Problem, Result};

const MIN_ACK_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) async fn hold(call: Call) -> Result<Response> {
    let name = name_to_acquire(&call)?;
    Ok(answer(&name, start(call, &name).await))
}

async fn start(call: Call, name: &LockName) -> Result<Response> {
    if call.header("idempotency-key")?.is_some() {
        return Err(Problem::invalid("hold takes no Idempotency-Key: its lease ends with its connection"));
    }
    let request = parse_request(&call, name)?;
    let Call { app, caller, peer, .. } = { call };
    let place = app.waiter_place()?;
    // A wait needs heartbeats, so its result cannot be the status.
    let acquired = if request.wait.is_zero() { Some(app.leases.acquire(&request).await?) } else { None };
    // A heartbeat is overdue before the next renewal is due.
    peer.require_acks((request.ttl / 4).max(MIN_ACK_TIMEOUT));
    let (events, response) = stream();
    tokio::spawn(async move {
        Holder { app, caller, peer, request, events }.run(acquired).await;
        drop(place);
    });
    Ok(response)
}

struct Holder {
    app: Arc<App>,
    caller: Caller,
    peer: Arc<Peer>,
    request: Request,
    events: Sender,
}

impl Holder {
    async fn run(&self, mut acquired: Option<Acquired>) {
        let Self { app, caller, peer, request, events } = self;
        let check_rights = || app.access.refresh(caller)?.require(Right::Lock, request.name.as_str());
        let problem = tokio::select! {
            biased;
            problem = until_refused(app, check_rights) => problem,
            () = events.closed() => {
                // Unless it closed the connection itself, the client may count on the validity that it was told.
                if let Some(acquired) = acquired.filter(|_| !peer.has_failed()) {
                    // A lease that cannot be released expires.
                    drop(app.leases.abandon(&request.name, &acquired.handle).await);
                }
                return;
            }
            Err(problem) = self.keep(&mut acquired) => problem,
        };
        // Stop the renewals first: the connection may take no more data.
        drop(acquired);
        let kind = if problem.is_lost() { "lost" } else { "error" };
        self.send(event(kind, &problem.about(&request.name).0)).await;
    }

    async fn keep(&self, acquired: &mut Option<Acquired>) -> Result<std::convert::Infallible> {
        let leases = &self.app.leases;
        let request = &self.request;
        let acquired = match acquired {
            Some(acquired) => acquired,
            None => acquired.insert(leases.acquire(request).await?),
        };
        self.send(event("held", &Granted::new(request, acquired))).await;
        loop {
            leases.renewed(&request.name, acquired).await?;
            let held = Held::new(&request.name, acquired.handle.token, acquired.validity, request.received);
            let clock = self.app.client.clock();
            let sent = clock
                .within(acquired.validity.renew_at().since(clock.now()), self.send(event("renewed", &held)));
            sent.await.ok_or_else(|| {
                Problem::lost("the client has stopped reading, so the lease is no longer renewed")
            })?;
        }
    }

    /// Blocks while the connection takes no more data.
    async fn send(&self, event: Event) {
        // `run` notices a closed connection.
        drop(self.events.send(event).await);
    }
}
