//! Reads the history of many locks, one page at a time.

mod index;

use futures_util::future::try_join_all;
use leasehold_core::{Check, Code, Op, Record, RecordId, RecordPage, RecordScan, ServerTime};
use tokio::sync::Mutex;

use self::index::Index;
use super::history::{self, Newest};
use crate::backend::{Backend, Key, Kind, Query};
use crate::conn::Lane;
use crate::error::{Failure, Result};
use crate::state::Client;

/// By how many microseconds a record's id may exceed the time of its write, after a step of a clock.
const CLOCK_MARGIN: u64 = 60_000_000;
/// From this many names on, their history needs a limit.
const MANY_NAMES: usize = 1000;

/// What a client remembers between its scans.
#[derive(Default)]
pub(crate) struct Scanner(Mutex<Option<Index>>);

impl Scanner {
    pub(crate) async fn page<B: Backend>(&self, client: &Client<B>, scan: &RecordScan) -> Result<RecordPage> {
        let (locks, next) = match self.read_indexed(client, scan).await? {
            Some(locks) => (locks, None),
            None => self.list(client, scan).await?,
        };
        Ok(RecordPage { records: history::select(client, locks, scan.after, scan.limit).await?, next })
    }

    /// Returns the newest records of all locks, oldest first.
    pub(crate) async fn all<B: Backend>(
        &self,
        client: &Client<B>,
        after: RecordId,
        limit: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        let mut scan = RecordScan::new("", after, limit);
        let mut found = Vec::new();
        loop {
            let page = self.page(client, &scan).await?;
            if !scan.advance(page, &mut found) {
                return Ok(found);
            }
        }
    }

    /// Reads only the locks that the index selects. Returns `None` if a listing is needed.
    async fn read_indexed<B: Backend>(
        &self,
        client: &Client<B>,
        scan: &RecordScan,
    ) -> Result<Option<Vec<Newest>>> {
        let mut index = self.0.lock().await;
        let Some(index) = index.as_mut().filter(|_| scan.from.is_none()) else { return Ok(None) };
        let Some(names) = index.select(scan) else { return Ok(None) };
        let reads = names.iter().map(|name| async move {
            let key = Key { kind: Kind::History, name: name.clone() };
            Ok::<_, Failure>(Newest::of(name, &client.read(&key, Lane::Ordinary, true).await?))
        });
        let locks: Vec<_> = try_join_all(reads).await?.into_iter().flatten().collect();
        index.replace(&names, &locks);
        Ok(Some(locks))
    }

    async fn list<B: Backend>(
        &self,
        client: &Client<B>,
        scan: &RecordScan,
    ) -> Result<(Vec<Newest>, Option<String>)> {
        let mut query = Query::of(Kind::History, scan.from.clone());
        query.prefix.clone_from(&scan.prefix);
        query.written_since = Some(written_since(client, scan));
        query.newest_first = true;
        let started = scan.from.is_none().then(|| Index::start(&mut query));
        let (documents, next) = client.list(&query).await?;
        drop(query);
        let locks: Vec<_> = documents.iter().filter_map(|(name, loaded)| Newest::of(name, loaded)).collect();
        let mut index = self.0.lock().await;
        if let Some(started) = started {
            *index = Some(started);
        }
        index.take_if(|index| !index.is_followed());
        if let Some(index) = index.as_mut() {
            index.add_page(scan.from.as_deref(), &locks, next.as_deref());
        }
        Ok((locks, next))
    }
}

/// Returns the time before which a document has no wanted record. With the store's clock, only the first page has the
/// margin, so that a burst of writes does not lengthen every later scan.
fn written_since<B: Backend>(client: &Client<B>, scan: &RecordScan) -> ServerTime {
    let has_margin = scan.from.is_none() || client.link.profile.timing.is_observed();
    let after = scan.after.0;
    let next_millisecond = (after / 1000 + 1).saturating_mul(1000);
    ServerTime::from_micros(if has_margin { after.saturating_sub(CLOCK_MARGIN) } else { next_millisecond })
}

/// Warns if many names have a history, because each keeps a document until its records are removed.
pub(crate) async fn check<B: Backend>(client: &Client<B>) -> Check {
    const NAME: &str = "history";
    match count_names(client).await {
        Ok(MANY_NAMES..) => Check::warning(
            NAME,
            Code::FULL,
            format!(
                "at least {MANY_NAMES} lock names have a history, which the store never removes by itself"
            ),
            "set history_keep or no_history, or run leasehold prune --older-than 30d",
        ),
        Ok(names) => Check::ok(NAME, format!("lock names with a history: {names}")),
        Err(failure) => Check::inconclusive(NAME, &client.error(Op::Check, None)(failure)),
    }
}

/// Stops counting once there are many.
async fn count_names<B: Backend>(client: &Client<B>) -> Result<usize> {
    let mut query = Query::of(Kind::History, None);
    let mut names = 0;
    loop {
        let (documents, next) = client.list(&query).await?;
        names += documents.len();
        if next.is_none() || names >= MANY_NAMES {
            return Ok(names);
        }
        query.from = next;
    }
}
