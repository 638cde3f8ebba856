//! The `Ledger` implementation. Markers and records are persistent nodes whose age depends only on the
//! servers' clock.

use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{
    Ledger, LockName, Marker, MarkerKind, MarkerOutcome, Op, Record, RecordId, Result, StoreErrorKind,
};
use zookeeper_client::{CreateMode, Error, Stat};

use crate::fail::{self, Fail};
use crate::node::name_of;
use crate::session::Session;
use crate::store::ZooKeeperStore;

const ROUNDS: usize = 8;
/// One write in this many removes a lock's excess records.
const COUNTED: i64 = 100;
/// The maximum number of concurrent reads.
const AT_ONCE: usize = 64;

/// A node's name, data and stat.
type Found = (String, Vec<u8>, Stat);

impl ZooKeeperStore {
    async fn make(&self, mark: &Marker) -> fail::Result<MarkerOutcome> {
        let Marker { kind, name, key, .. } = mark;
        let session = self.0.sessions.any().await?;
        let path = self.0.paths.mark(*kind, name, key);
        let data = mark.to_words();
        for _ in 0..ROUNDS {
            match self.try_create(&session, &path, &data).await? {
                Ok(_) => return Ok(MarkerOutcome::Made),
                Err(Error::NodeExists) => {}
                // The parent directory was removed concurrently.
                Err(Error::NoNode) => continue,
                Err(error) => return Err(error.into()),
            }
            let Some((data, stat)) = session.read(&path).await? else { continue };
            let now = self.server_time(&session).await?;
            if let Some(stands) = mark_of(*kind, name, &data, &stat, now)? {
                return Ok(MarkerOutcome::Already(Box::new(stands)));
            }
            // The marker has expired. Another client may delete it first.
            drop(session.try_ask(session.client().delete(&path, Some(stat.version))).await?);
        }
        Err(Fail::new(StoreErrorKind::Unavailable, "the marker changed on every attempt"))
    }

    async fn standing(&self, kind: MarkerKind, name: &LockName) -> fail::Result<Vec<Marker>> {
        let session = self.0.sessions.any().await?;
        let all = self.0.paths.marks(kind, name);
        let nodes = self.children(&session, &all).await?;
        if nodes.is_empty() {
            return Ok(Vec::new());
        }
        let now = self.server_time(&session).await?;
        let mut found = self.read_all(&session, &all, nodes).await?;
        // Newest first.
        found.sort_by_key(|(_, _, stat)| std::cmp::Reverse(stat.czxid));
        let mut marks = Vec::new();
        for (order, (node, data, stat)) in found.into_iter().enumerate() {
            match mark_of(kind, name, &data, &stat, now)? {
                // Server times are whole milliseconds, so break ties to keep newer markers younger.
                Some(mark) => {
                    let later = Duration::from_nanos(u64::try_from(order).unwrap_or(0));
                    marks.push(Marker { age: mark.age + later, ..mark });
                }
                None => {
                    let over = session.client().delete(&format!("{all}/{node}"), Some(stat.version));
                    drop(session.try_ask(over).await?);
                }
            }
        }
        Ok(marks)
    }

    async fn take_mark(&self, kind: MarkerKind, name: &LockName, key: &str) -> fail::Result<bool> {
        let session = self.0.sessions.any().await?;
        let path = self.0.paths.mark(kind, name, key);
        let Some((data, stat)) = session.read(&path).await? else { return Ok(false) };
        let mark = mark_of(kind, name, &data, &stat, self.server_time(&session).await?);
        // A marker that cannot be read can still be removed by its key.
        let stood = !matches!(mark, Ok(None));
        Ok(self.take_away(&session, &path).await? && stood)
    }

    async fn write_down(&self, record: &Record) -> fail::Result<RecordId> {
        let session = self.0.sessions.any().await?;
        let of_name = self.0.paths.records(&record.name);
        let path = format!("{of_name}/r-");
        let data = record.to_words();
        let numbered = CreateMode::PersistentSequential.with_acls(session.acls());
        let create = || session.try_ask(session.client().create(&path, &data, &numbered));
        let created = match create().await? {
            Err(Error::NoNode) => {
                self.create(&session, &of_name, b"").await?;
                create().await?
            }
            created => created,
        };
        let (stat, number) = created?;
        if number.into_i64() % COUNTED == COUNTED - 1 {
            let mut nodes = self.children(&session, &of_name).await?;
            nodes.sort_unstable();
            let many = nodes.len().saturating_sub(Record::MOST.into());
            for old in &nodes[..many] {
                self.take_away(&session, &format!("{of_name}/{old}")).await?;
            }
        }
        id_of(&stat)
    }

    async fn read_back(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        most: usize,
    ) -> fail::Result<Vec<(RecordId, Record)>> {
        let session = self.0.sessions.any().await?;
        let directories = match name {
            Some(name) => vec![self.0.paths.records(name)],
            None => {
                let all = self.0.paths.all_records();
                let nodes = self.children(&session, &all).await?;
                nodes
                    .iter()
                    .filter(|node| name_of(node).is_some())
                    .map(|node| format!("{all}/{node}"))
                    .collect()
            }
        };
        let mut found = Vec::new();
        for directory in directories {
            let mut nodes = self.children(&session, &directory).await?;
            nodes.sort_unstable();
            let nodes = nodes.split_off(nodes.len().saturating_sub(most));
            found.extend(self.read_all(&session, &directory, nodes).await?);
        }
        found.sort_by_key(|(_, _, stat)| stat.czxid);
        if found.is_empty() {
            return Ok(Vec::new());
        }
        let now = self.server_time(&session).await?;
        let mut records = Vec::new();
        for (_, data, stat) in &found {
            let id = id_of(stat)?;
            if let Some(record) = Record::from_words(data, age_of(stat, now))
                && id > after
            {
                records.push((id, record));
            }
        }
        Ok(records.split_off(records.len().saturating_sub(most)))
    }

    /// Reads the given children of a directory, skipping any that have been deleted.
    async fn read_all(
        &self,
        session: &Session,
        directory: &str,
        nodes: Vec<String>,
    ) -> fail::Result<Vec<Found>> {
        let mut found = Vec::new();
        for some in nodes.chunks(AT_ONCE) {
            let paths: Vec<String> = some.iter().map(|node| format!("{directory}/{node}")).collect();
            let read = futures_util::future::join_all(paths.iter().map(|path| session.read(path))).await;
            for (node, read) in some.iter().zip(read) {
                found.extend(read?.map(|(data, stat)| (node.clone(), data, stat)));
            }
        }
        Ok(found)
    }
}

#[async_trait]
impl Ledger for ZooKeeperStore {
    async fn mark(&self, mark: &Marker) -> Result<MarkerOutcome> {
        self.make(mark).await.map_err(self.failed(Op::Ledger, Some(&mark.name)))
    }

    async fn marks(&self, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
        self.standing(kind, name).await.map_err(self.failed(Op::Ledger, Some(name)))
    }

    async fn unmark(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<bool> {
        self.take_mark(kind, name, key).await.map_err(self.failed(Op::Ledger, Some(name)))
    }

    async fn record(&self, record: &Record) -> Result<RecordId> {
        self.write_down(record).await.map_err(self.failed(Op::Ledger, Some(&record.name)))
    }

    async fn records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        most: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        self.read_back(name, after, most).await.map_err(self.failed(Op::Ledger, name))
    }
}

fn id_of(stat: &Stat) -> fail::Result<RecordId> {
    u64::try_from(stat.czxid).map(RecordId).map_err(|_| Fail::garbled("invalid zxid"))
}

fn age_of(stat: &Stat, now: i64) -> Duration {
    Duration::from_millis(u64::try_from(now.saturating_sub(stat.mtime)).unwrap_or(0))
}

/// Parses a stored marker. Returns `None` if it has expired.
fn mark_of(
    kind: MarkerKind,
    name: &LockName,
    data: &[u8],
    stat: &Stat,
    now: i64,
) -> fail::Result<Option<Marker>> {
    let mark = Marker::from_words(kind, name, data).ok_or_else(Fail::unreadable_marker)?;
    let age = age_of(stat, now);
    let left = mark.lasting.checked_sub(age).filter(|left| !left.is_zero());
    Ok(left.map(|left| Marker { lasting: left, age, ..mark }))
}
