//! Server-sent events, and the stream of lock events.

use std::convert::Infallible;
use std::time::Duration;

use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse as _, Response};
use futures_util::stream::poll_fn;
use leasehold::config::Pattern;
use leasehold_query::events::{self, EventKind, WatchEvent};
use leasehold_query::patterns::overlap;
use serde::Serialize;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::mpsc;

use super::call::Call;
use super::lease::until_refused;
use crate::access::Caller;
use crate::problem::Result;

/// Short enough for any proxy's read timeout.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

pub(super) type Sender = mpsc::Sender<Event>;

/// Returns a response that streams what is sent, with heartbeats, until the sender is dropped.
pub(super) fn stream() -> (Sender, Response) {
    let (sender, mut receiver) = mpsc::channel(1);
    let events =
        poll_fn(move |context| receiver.poll_recv(context).map(|event| event.map(Ok::<_, Infallible>)));
    let events = Sse::new(events).keep_alive(KeepAlive::new().interval(HEARTBEAT_INTERVAL));
    // The header keeps nginx from buffering. The connection is not reused, because its socket options may change.
    (sender, ([("x-accel-buffering", "no"), ("connection", "close")], events).into_response())
}

pub(super) fn event(kind: &str, data: &impl Serialize) -> Event {
    Event::default().event(kind).data(serde_json::to_string(data).unwrap_or_default())
}

/// Returns an event as far as the caller may see it.
pub(super) fn visible(caller: &Caller, event: &events::Event) -> Option<events::Event> {
    let may_see =
        if is_pause(event) { caller.may_see_pause(&event.name) } else { caller.may_read(&event.name) };
    let mut event = may_see.then(|| event.clone())?;
    if event.waiting_for.as_ref().is_some_and(|other| !caller.may_read(other)) {
        event.note = Some("waiting for another lock".to_owned());
    }
    Some(event)
}

fn is_pause(event: &events::Event) -> bool {
    matches!(event.kind, EventKind::Paused | EventKind::Resumed)
}

pub(super) async fn events(call: Call) -> Result<Response> {
    let [pattern] = call.query(["match"])?;
    let pattern = Pattern::parse(pattern.as_deref().unwrap_or("*"))?;
    let Call { app, caller, .. } = { call };
    let place = app.waiter_place()?;
    // What happens after the response must not be mistaken for the initial state.
    if let Some(problem) = app.monitor.latest().await.failure {
        return Err(problem);
    }
    let mut updates = app.monitor.subscribe();
    let (sender, response) = stream();
    tokio::spawn(async move {
        let matches = |event: &events::Event| {
            if is_pause(event) {
                overlap(pattern.as_str(), &event.name)
            } else {
                pattern.matches(&event.name)
            }
        };
        let forward = async {
            loop {
                let update = updates.recv().await;
                app.monitor.demand();
                match (update, app.access.refresh(&caller)) {
                    (Ok(Ok(events)), Ok(caller)) => {
                        for one in
                            events.iter().filter(|one| matches(one)).filter_map(|one| visible(&caller, one))
                        {
                            let data = serde_json::to_string(&WatchEvent::from(one)).unwrap_or_default();
                            sender.send(Event::default().data(data)).await?;
                        }
                    }
                    (Ok(Err(problem)), _) | (_, Err(problem)) => {
                        sender.send(event("error", &problem.0)).await?
                    }
                    (Err(RecvError::Lagged(_)), _) => {
                        sender.send(event("lagged", &"some events were dropped")).await?
                    }
                    (Err(RecvError::Closed), _) => return Ok::<(), mpsc::error::SendError<Event>>(()),
                }
            }
        };
        tokio::select! {
            _ = forward => {}
            () = sender.closed() => {}
            problem = until_refused(&app, || app.access.refresh(&caller).map(drop)) => drop(sender.try_send(event("error", &problem.0))),
        }
        drop(place);
    });
    Ok(response)
}
