//! Leader election.

use std::io::{self, Write as _};

use leasehold::bindings::{self, abandon_term, next_term};
use leasehold::{Election, Lost, LostReason, Result, Term};

use crate::handles::Table;
use crate::message::{Reply, Request};
use crate::worker::{Handle, Worker};
use crate::{call, client, convert};

static TERMS: Table<Term> = Table::new();

/// Waits for a term, through any outage of the store.
pub fn campaign(client: Handle, mut request: Request<'_>) -> Result<Reply> {
    let election = client::get(client)?.election(request.text());
    let election = request.duration().into_iter().fold(election, Election::ttl);
    let election = request.optional_text().into_iter().fold(election, Election::note);
    call::start(async move {
        let term = next_term(&election).await?;
        Ok(convert::token(Reply::done(), term.token()).number(TERMS.add(term)))
    })
}

/// Replies with the current leader, as a list of at most one.
pub fn leader(client: Handle, mut request: Request<'_>) -> Result<Reply> {
    let election = client::get(client)?.election(request.text());
    call::start(async move {
        let leader = election.watch().changed().await?;
        Ok(Reply::done().list(&leader, convert::holder))
    })
}

/// Returns whether the leader should stop, or fails if the term is over.
pub fn check(term: Handle, _: Request<'_>) -> Result<Reply> {
    let is_ending = TERMS.read(term, |term| term.check().map(|_| term.cancelled().is_cancelled()));
    Ok(Reply::done().flag(is_ending.unwrap_or(Err(Lost::new(LostReason::Released)))?))
}

/// Starts a call that ends when the leader should stop.
pub fn ending(term: Handle, _: Request<'_>) -> Result<Reply> {
    let cancelled = TERMS.read(term, Term::cancelled);
    call::start(async move {
        if let Some(cancelled) = cancelled {
            cancelled.cancelled().await;
        }
        Ok(Reply::done())
    })
}

/// Starts a call that the leader's event loop must poll during the term. The request has the longest stall allowed.
pub fn watch_stalls(term: Handle, mut request: Request<'_>) -> Result<Reply> {
    let max_stall = request.duration();
    // The binding's logger needs the loop that is blocked.
    let warn: fn(&str) = |text| drop(writeln!(io::stderr(), "leasehold: {text}"));
    let watch = TERMS.read(term, |term| bindings::watch_stalls(term, max_stall, warn));
    call::start(async move {
        if let Some(watch) = watch {
            watch.await;
        }
        Ok(Reply::done())
    })
}

/// Ends the term. It does nothing a second time.
pub fn resign(term: Handle, _: Request<'_>) -> Result<Reply> {
    let term = TERMS.remove(term);
    call::start(async move {
        if let Some(term) = term {
            term.resign().await?;
        }
        Ok(Reply::done())
    })
}

/// Lets a worker's terms expire.
pub(crate) fn end_worker(worker: &Worker) {
    for (_, term) in TERMS.remove_all(worker) {
        abandon_term(term);
    }
}
