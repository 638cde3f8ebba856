//! Runs the watch on the prefix: opens it when needed, detects when it goes silent, and resumes it from the last revision.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{Backoff, StoreErrorKind, SuspectedLoss};
use tokio::sync::oneshot;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::conn::client::{single_request, until_silent};
use crate::conn::proto::event::EventType;
use crate::conn::proto::watch_client::WatchClient;
use crate::conn::proto::watch_create_request::FilterType;
use crate::conn::proto::watch_request::RequestUnion;
use crate::conn::proto::{WatchCreateRequest, WatchRequest, WatchResponse};
use crate::conn::version::{Version, known_bugs};
use crate::conn::{Connection, Stream};
use crate::error::{Category, Failure, MAX_RESPONSE_BYTES, Result};
use crate::schema::keys::all_queues;
use crate::state::Context;
use crate::state::waiters::{KeyEvent, Waiters};

/// After this long without a message, the client checks the connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);
/// Events are dropped for keys that exceed the prefix by more than this. No queue has such a key.
const MAX_KEY_BYTES: usize = 2048;
const RECONNECT: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

/// Starts the task that opens the watch when it is needed, unless it is already running.
pub(crate) fn start_watch(cx: &Context) {
    cx.waiters.ensure_watch(|| tokio::spawn(run(cx.conn.clone(), cx.waiters.clone())));
}

/// Starts the watch and waits until it is established.
pub(crate) async fn open_watch(cx: &Context) -> Result<()> {
    start_watch(cx);
    cx.waiters.established(2 * cx.conn.timeout()).await
}

/// Runs the watch until the task is aborted.
async fn run(conn: Arc<Connection>, waiters: Arc<Waiters>) {
    let watch = async {
        loop {
            let after = waiters.needed().await;
            if let Some(revision) = after {
                waiters.opened(revision);
            }
            tokio::select! {
                () = reconnect_forever(&conn, &waiters, after.map(|revision| revision + 1)) => {}
                () = waiters.unneeded() => {}
            }
        }
    };
    tokio::join!(warn_about_known_bugs(&conn), watch);
}

async fn reconnect_forever(conn: &Connection, waiters: &Waiters, mut next: Option<i64>) {
    let mut retries: u32 = 0;
    let mut include_puts = waiters.include_puts.subscribe();
    loop {
        let started_at = next;
        let filter = (!*include_puts.borrow_and_update()).then_some(FilterType::Noput);
        let Err(failure) = tokio::select! {
            ended = run_stream(conn, waiters, filter, &mut next) => ended,
            _ = include_puts.changed() => continue,
        };
        // Resume from the last revision, unless its events cannot be read.
        if has_unreadable_events(&failure) {
            next = None;
        }
        retries = if next == started_at { retries.saturating_add(1) } else { 0 };
        tokio::time::sleep(RECONNECT.delay(retries)).await;
    }
}

/// Logs a warning if a member runs a version with known lease bugs. Runs once, when the client first holds or
/// waits for a lock.
async fn warn_about_known_bugs(conn: &Connection) {
    for (index, address) in conn.addresses().enumerate() {
        let Ok(status) = conn.status(index).await else { continue };
        let bugs = Version::parse(&status.version).map(known_bugs).unwrap_or_default();
        if !bugs.is_empty() {
            let version = status.version;
            tracing::warn!(
                target: "leasehold_etcd::listen",
                place = %address,
                %version,
                faults = %bugs.join("; "),
                "this etcd may end a lease early: check tokens"
            );
            return;
        }
    }
}

fn has_unreadable_events(failure: &Failure) -> bool {
    matches!(failure.category(), Category::Compacted | Category::TooLarge)
}

enum Never {}

async fn run_stream(
    conn: &Connection,
    waiters: &Waiters,
    filter: Option<FilterType>,
    next: &mut Option<i64>,
) -> Result<Never> {
    let (first, end) = all_queues(&waiters.prefix);
    let create = WatchCreateRequest {
        key: first,
        range_end: end,
        start_revision: next.unwrap_or(0),
        progress_notify: true,
        filters: filter.into_iter().map(Into::into).collect(),
        prev_kv: false,
    };
    let mut stream = WatchStream::open(conn, create).await?;
    loop {
        let message = stream.next().await?;
        handle_response(conn, waiters, next, message)?;
    }
}

/// A stream with one watch, which ends when it is dropped.
pub(super) struct WatchStream<'a> {
    conn: &'a Connection,
    channel: Channel,
    sent: Stream,
    responses: Streaming<WatchResponse>,
    _open: oneshot::Sender<()>,
}

impl<'a> WatchStream<'a> {
    pub(super) async fn open(conn: &'a Connection, create: WatchCreateRequest) -> Result<Self> {
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let (requests, _open) = single_request(create);
        let (channel, request, sent) = conn.prepare_stream(requests).await?;
        let mut client = WatchClient::new(channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES);
        match tokio::time::timeout(conn.timeout(), client.watch(request)).await {
            Ok(Ok(response)) => Ok(Self { conn, channel, sent, responses: response.into_inner(), _open }),
            Ok(Err(status)) => Err(broken(conn, &sent, Some(&status))),
            Err(_) => Err(broken(conn, &sent, None)),
        }
    }

    /// Waits for the next response. Fails if the stream ends, or its connection goes silent.
    async fn next(&mut self) -> Result<WatchResponse> {
        let Self { conn, channel, sent, responses, .. } = self;
        let silent = until_silent(channel.clone(), IDLE_TIMEOUT, conn.patience().clone());
        tokio::select! {
            message = responses.message() => match message {
                Ok(Some(message)) => {
                    // This is how a watch reports a token that has expired.
                    if message.canceled {
                        conn.stream_error(sent, Some(&Status::unknown(&message.cancel_reason)));
                    }
                    Ok(message)
                }
                Ok(None) => Err(broken(conn, sent, None)),
                Err(status) => Err(broken(conn, sent, Some(&status))),
            },
            () = silent => Err(broken(conn, sent, None)),
        }
    }

    /// Like [`next`](Self::next), but also fails if the server cancels the watch.
    pub(super) async fn next_uncancelled(&mut self) -> Result<WatchResponse> {
        let message = self.next().await?;
        if message.canceled { Err(cancelled(&message.cancel_reason)) } else { Ok(message) }
    }
}

/// Returns the error for a stream that ended with `status` or went silent, and leaves a member that is at fault.
fn broken(conn: &Connection, sent: &Stream, status: Option<&Status>) -> Failure {
    let failure = conn.stream_error(sent, status);
    if !has_unreadable_events(&failure) {
        conn.fail_over(sent.route);
    }
    failure
}

fn cancelled(reason: &str) -> Failure {
    Failure::new(StoreErrorKind::Unavailable, format!("the watch ended: {reason}"))
}

fn handle_response(
    conn: &Connection,
    waiters: &Waiters,
    next: &mut Option<i64>,
    message: WatchResponse,
) -> Result<()> {
    let WatchResponse {
        header,
        watch_id: _,
        created,
        canceled,
        compact_revision,
        cancel_reason,
        fragment: _,
        events,
    } = message;
    if canceled {
        if compact_revision > 0 || cancel_reason.contains("compacted") {
            *next = None;
        }
        return Err(cancelled(&cancel_reason));
    }
    let revision = header.map_or(0, |header| header.revision);
    if created {
        match *next {
            // The revision went backwards. The watch would stay silent until the cluster reached `from`
            // again.
            Some(from) if revision < from - 1 => {
                *next = None;
                conn.suspect_loss(SuspectedLoss::Replaced);
                return Err(Failure::malformed("the revision decreased"));
            }
            Some(_) => {}
            None => {
                *next = Some(revision + 1);
                waiters.opened(revision);
            }
        }
    }
    for event in events {
        let deleted = event.r#type() == EventType::Delete;
        let Some(kv) = event.kv else { continue };
        *next = Some(kv.mod_revision + 1);
        if kv.key.len() <= waiters.prefix.len() + MAX_KEY_BYTES {
            waiters.dispatch(conn, KeyEvent { key: kv.key, revision: kv.mod_revision, deleted });
        }
    }
    Ok(())
}
