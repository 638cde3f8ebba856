//! The scheduler's own connections: one for each store and namespace of its table.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{LocalBoxFuture, Shared, ready};
use leasehold::Leasehold;

use super::table::Entry;
use crate::context::connect;
use crate::context::observer::ClientObserver;
use crate::output::error::Failure;
use crate::output::printer::Printer;

const REOPEN_INTERVAL: Duration = Duration::from_secs(1);

/// A client, once its store has been reached.
pub(super) type Connection = Shared<LocalBoxFuture<'static, Leasehold>>;

/// Each connection, with the first line that uses it.
#[derive(Default)]
pub(super) struct Stores(Vec<(Rc<Entry>, Connection)>);

impl Stores {
    /// Returns the connection of a line.
    pub(super) fn find(&self, entry: &Entry) -> Option<Connection> {
        let is_same = |other: &Entry| {
            other.store.url == entry.store.url
                && other.store.timeout.value == entry.store.timeout.value
                && other.config.namespace().value == entry.config.namespace().value
        };
        self.0.iter().find(|(other, _)| is_same(other)).map(|(_, connection)| connection.clone())
    }

    /// Returns the connections of another table, and reuses these. Fails if a store refuses the login or the URL. One that
    /// is down is opened in the background.
    pub(super) async fn for_table(&self, entries: &[Rc<Entry>], printer: Printer) -> Result<Self, Failure> {
        let mut stores = Self::default();
        for entry in entries {
            if stores.find(entry).is_none() {
                let connection = match self.find(entry) {
                    Some(connection) => connection,
                    None => connect(entry.clone(), printer).await?,
                };
                stores.0.push((entry.clone(), connection));
            }
        }
        Ok(stores)
    }
}

async fn connect(entry: Rc<Entry>, printer: Printer) -> Result<Connection, Failure> {
    match open(&entry, printer).await {
        Ok(client) => Ok(ready(client).boxed_local().shared()),
        Err(error) if error.is_worth_waiting_out() => {
            Ok(reopen(entry, error, printer).boxed_local().shared())
        }
        Err(error) => Err(connect::failure(&error, "the file's jobs were not scheduled", false)),
    }
}

async fn reopen(entry: Rc<Entry>, mut error: leasehold::Error, printer: Printer) -> Leasehold {
    let mut reported = None;
    loop {
        if reported.replace(error.code()) != Some(error.code()) {
            printer.warn(format_args!("waiting for the store: {error}"));
        }
        tokio::time::sleep(REOPEN_INTERVAL).await;
        // The warnings about its settings have been printed.
        match open(&entry, Printer { level: -1, ..printer }).await {
            Ok(client) => {
                printer.notice("", format_args!("reached the store {}", entry.store));
                return client;
            }
            Err(next) => error = next,
        }
    }
}

/// Opens the store, and makes a request, because some stores log in only then.
async fn open(entry: &Entry, printer: Printer) -> leasehold::Result<Leasehold> {
    let observer = Arc::new(ClientObserver::new(printer));
    let client = connect::open(&entry.config, &entry.store, None, &observer, printer).await?;
    leasehold::jobs::pauses::read(&client).await?;
    Ok(client)
}
