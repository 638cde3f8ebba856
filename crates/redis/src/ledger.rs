//! Markers and history records.

mod records;

use std::slice;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_core::{
    Code, Error, LockName, MAX_DURATION, Marker, MarkerKind, MarkerOutcome, Op, Record, RecordId, Result,
    StoreErrorKind,
};

use crate::conn::commands::Eviction;
use crate::error::{self, Fail};
use crate::ops::Context;
use crate::schema::reply::{self, Answer, number};
use crate::schema::script::{MARK, UNMARK};

/// The error code for a marker that this version cannot read, as in marker_format.lua.
const UNKNOWN_FORMAT: &str = "MARKERFORMAT";
/// The field separator in a record. Lock names and record kinds cannot contain it.
const MARK_OFF: char = '\u{1f}';

impl Context {
    /// Converts a failure of a marker operation. An unreadable marker is reported with its key.
    fn marker_failed(&self, name: &LockName, key: &str) -> impl Fn(Fail) -> Error {
        move |fail| {
            let fail = if fail.is(UNKNOWN_FORMAT) || fail.is("WRONGTYPE") {
                let message = format!("the key {key} holds a marker in an unknown format");
                Fail::new(StoreErrorKind::Protocol, message)
                    .code(Code::NEWER_SCHEMA)
                    .help("a newer Leasehold uses this server: update this program too")
            } else {
                fail
            };
            self.failed(Op::Ledger, Some(name))(fail)
        }
    }

    pub(crate) async fn mark(&self, mark: &Marker) -> Result<MarkerOutcome> {
        let Marker { kind, name, key, by, text, lasting, age: _ } = mark;
        let marks = self.keys(name)?.marks(kind.word());
        let fails = self.marker_failed(name, &marks);
        let lasting = (*lasting).min(MAX_DURATION).as_micros().to_string();
        let by = by.replace(['|', MARK_OFF], " ");
        let args = [key.clone(), lasting, by, text.clone()].map(String::into_bytes);
        let made = async {
            let (visit, value) = self.servers.visit(&MARK, slice::from_ref(&marks), &args).await?;
            self.await_replicas(&visit).await?;
            let mut answer = Answer::new(value)?;
            let now = answer.natural()?;
            match answer.next() {
                Ok(standing) => mark_of(*kind, name, key, &reply::text(standing)?, now),
                Err(_) => Ok(None),
            }
        };
        let standing: error::Result<Option<Marker>> = made.await;
        Ok(standing
            .map_err(fails)?
            .map_or(MarkerOutcome::Made, |mark| MarkerOutcome::Already(Box::new(mark))))
    }

    pub(crate) async fn marks(&self, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
        let marks = self.keys(name)?.marks(kind.word());
        let found = async {
            let now = self.server_micros(&marks).await?;
            let all = self.servers.call(&marks, redis::cmd("HGETALL").arg(&marks)).await?;
            let all = Answer::new(all)?.texts()?;
            let marks = all.chunks_exact(2).map(|pair| mark_of(kind, name, &pair[0], &pair[1], now));
            let mut marks: Vec<Marker> = marks.filter_map(Result::transpose).collect::<error::Result<_>>()?;
            marks.sort_by(|a, b| (a.age, &a.key).cmp(&(b.age, &b.key)));
            Ok::<_, Fail>(marks)
        };
        found.await.map_err(self.marker_failed(name, &marks))
    }

    pub(crate) async fn unmark(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<bool> {
        let marks = self.keys(name)?.marks(kind.word());
        // Check and remove in one script. Otherwise a marker set in between would be removed without being
        // reported.
        let taken = async {
            let taken =
                self.servers.run(&UNMARK, slice::from_ref(&marks), &[key.as_bytes().to_vec()]).await?;
            Ok::<_, Fail>(number(&taken)? == 1)
        };
        taken.await.map_err(self.marker_failed(name, &marks))
    }

    pub(crate) async fn record(&self, record: &Record) -> Result<RecordId> {
        self.write_record(record).await.map_err(self.failed(Op::Ledger, Some(&record.name)))
    }

    pub(crate) async fn records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        most: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        self.read_records(name, after, most).await.map_err(self.failed(Op::Ledger, name))
    }

    pub(crate) async fn eviction_policy(&self) -> Option<String> {
        let nodes = self.servers.all().await.ok()?;
        let settings = join_all(nodes.iter().map(|node| Eviction::of(node))).await;
        let evicting = settings.into_iter().flatten().find(Eviction::may_evict)?;
        Some(format!("maxmemory-policy {}", evicting.policy))
    }
}

/// Parses a stored marker. Returns `None` if it has expired.
fn mark_of(
    kind: MarkerKind,
    name: &LockName,
    key: &str,
    written: &str,
    now: u64,
) -> error::Result<Option<Marker>> {
    let mut parts = written.splitn(4, '|');
    let mut number = || parts.next()?.parse::<u64>().ok();
    let (Some(made), Some(till), Some(by), Some(text)) = (number(), number(), parts.next(), parts.next())
    else {
        return Err(Fail::garbled("malformed marker").word(UNKNOWN_FORMAT));
    };
    Ok((till > now).then(|| Marker {
        kind,
        name: name.clone(),
        key: key.to_owned(),
        by: by.to_owned(),
        text: text.to_owned(),
        lasting: Duration::from_micros(till - now),
        age: Duration::from_micros(now.saturating_sub(made)),
    }))
}
