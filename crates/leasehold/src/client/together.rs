//! Passes requests that start together to the engine in one command.
//!
//! The engine would otherwise send the first while the caller is still building the next, and a store could not merge them.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;

use leasehold_core::Result;

use crate::client::Client;
use crate::engine::{Command, Work};

thread_local! {
    static COLLECTED: RefCell<Option<Collected>> = const { RefCell::new(None) };
}

struct Collected {
    client: usize,
    work: Vec<Work>,
}

/// Collects a client's work on this thread, and sends it when it is dropped.
struct Collector<'a>(&'a Client);

impl<'a> Collector<'a> {
    /// Returns `None` if this thread is collecting already, or is exiting.
    fn start(client: &'a Client) -> Option<Self> {
        if COLLECTED.try_with(|collected| collected.borrow().is_some()).unwrap_or(true) {
            return None;
        }
        COLLECTED.set(Some(Collected { client: client.id(), work: Vec::new() }));
        Some(Self(client))
    }
}

impl Drop for Collector<'_> {
    fn drop(&mut self) {
        let Some(Collected { work, .. }) = COLLECTED.take() else { return };
        if work.is_empty() {
            return;
        }
        // A closed client drops the replies, which tells the callers.
        drop(self.0.call(move |engine| {
            for work in work {
                tokio::task::spawn_local(work(engine.clone()));
            }
        }));
    }
}

impl Client {
    /// Awaits `requests`. Those that it starts at once reach the store together.
    pub(crate) async fn together<F: Future>(&self, mut requests: Pin<&mut F>) -> F::Output {
        let mut is_first = true;
        poll_fn(|context| {
            let _collector = if std::mem::take(&mut is_first) { Collector::start(self) } else { None };
            requests.as_mut().poll(context)
        })
        .await
    }

    /// Starts a task on the engine's thread: now, or [together](Self::together) with others.
    pub(super) fn start_work(&self, work: Work) -> Result<()> {
        self.handle()?;
        let is_own = |collected: &RefCell<Option<Collected>>| {
            collected.borrow().as_ref().is_some_and(|collected| collected.client == self.id())
        };
        if !COLLECTED.try_with(is_own).unwrap_or(false) {
            return self.send(Command::Run(work));
        }
        COLLECTED.with_borrow_mut(|collected| {
            if let Some(collected) = collected {
                collected.work.push(work);
            }
        });
        Ok(())
    }
}
