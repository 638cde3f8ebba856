//! The adapter's requests, on one collection.
//!
//! A document is `{_id: "KIND:NAME", version, text, written, active, wakes, refreshed}`. The version is random. In a sharded
//! cluster it also has `read`.

mod list;
mod shard;

use std::fmt;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::{StreamExt as _, TryStreamExt as _};
use leasehold_adapter::{
    self as adapter, Backend, Changes, Connection, Failure, Key, Kind, Page, Profile, Query, Read, Result,
    Timing, Write, Written,
};
use leasehold_core::{Check, ServerTime, StoreErrorKind, Wake};
use mongodb::bson::{Bson, Document, doc};
use mongodb::options::{ReadConcern, ReturnDocument};

use crate::config::Settings;
use crate::conn::Server;
use crate::{doctor, error};

/// A document may have 16 MiB, and so may the oplog entry of its change.
const MAX_BYTES: usize = 15 << 20;
const PAGE_SIZE: usize = 200;

#[derive(Debug)]
pub(crate) struct MongoDb(pub(crate) Settings);

impl fmt::Display for MongoDb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.label)
    }
}

#[async_trait]
impl Backend for MongoDb {
    type Connection = Server;

    fn profile(&self) -> Profile {
        let mut profile = Profile::new(Timing::StoreClock);
        profile.wake = Wake::Push;
        profile.max_bytes = MAX_BYTES;
        profile.timeout = self.0.timeout;
        profile.has_refresh = true;
        profile.patience = self.0.patience;
        profile
    }

    async fn connect(&self) -> Result<Server> {
        Server::connect(&self.0).await
    }

    fn failover_ttl(&self) -> Option<Duration> {
        self.0.members.failover_ttl()
    }

    fn timeout_cause(&self) -> Option<Failure> {
        self.0.members.timeout_cause()
    }
}

fn id(kind: Kind, name: &str) -> String {
    format!("{}:{name}", kind.as_str())
}

fn to_time(value: &Bson) -> Option<ServerTime> {
    let millis = u64::try_from(value.as_datetime()?.timestamp_millis()).ok()?;
    Some(ServerTime::from_micros(millis.saturating_mul(1000)))
}

fn time(document: &Document, field: &str) -> Result<ServerTime> {
    let missing = || Failure::new(StoreErrorKind::Protocol, "the server has not reported its time").unknown();
    document.get(field).and_then(to_time).ok_or_else(missing)
}

fn parse(stored: &Document) -> Result<adapter::Document<i64>> {
    let (Ok(text), Ok(version)) = (stored.get_str("text"), stored.get_i64("version")) else {
        return Err(Failure::foreign("the collection has another program's document under this name"));
    };
    let waiters = stored.get_document("refreshed").into_iter().flatten();
    let refreshed = waiters.filter_map(|(waiter, at)| Some((waiter.clone(), to_time(at)?))).collect();
    Ok(adapter::Document { refreshed, ..adapter::Document::new(text.to_owned(), version) })
}

impl Server {
    /// Reads a document, or only its `projection`, with the server's time.
    async fn find(&self, key: &Key, projection: Option<Document>, may_be_stale: bool) -> Result<Read<i64>> {
        let id = id(key.kind, &key.name);
        if self.is_sharded()
            && let Some(read) = self.read_on_shard(&id, projection.clone(), may_be_stale).await?
        {
            return Ok(read);
        }
        // A primary may have been replaced without knowing it. A linearizable read waits for a majority to confirm it.
        // With one member, that would take until the journal's next periodic flush.
        let may_be_stale = may_be_stale && self.is_replicated();
        let concern = if may_be_stale || !self.is_replicated() {
            ReadConcern::local()
        } else if self.is_alone() {
            ReadConcern::majority()
        } else {
            ReadConcern::linearizable()
        };
        let mut stages = vec![doc! {"$limit": 1}];
        stages.extend(projection.map(|projection| doc! {"$project": projection}));
        // `$facet` has a result even if nothing matches.
        let pipeline = vec![
            doc! {"$match": {"_id": id}},
            doc! {"$facet": {"found": stages}},
            doc! {"$addFields": {"now": "$$NOW"}},
        ];
        let Some(result) = self.aggregate(pipeline, concern).await?.pop() else {
            // A router has no result at all if the database does not exist.
            let hello = self.client.database("admin").run_command(doc! {"hello": 1}).await;
            let now = time(&hello.map_err(|error| self.failure(&error))?, "localTime")?;
            return Ok(Read { document: None, now, may_be_stale });
        };
        let found =
            result.get_array("found").ok().and_then(|found| found.first()).and_then(Bson::as_document);
        Ok(Read { document: found.map(parse).transpose()?, now: time(&result, "now")?, may_be_stale })
    }

    async fn aggregate(&self, pipeline: Vec<Document>, concern: ReadConcern) -> Result<Vec<Document>> {
        let request = self.collection.aggregate(pipeline).read_concern(concern).max_time(self.time_limit);
        let found = async { request.batch_size(PAGE_SIZE as u32 + 1).await?.try_collect().await };
        found.await.map_err(|error| self.failure(&error))
    }
}

#[async_trait]
impl Connection for Server {
    type Version = i64;

    async fn read(&self, key: &Key, may_be_stale: bool) -> Result<Read<i64>> {
        self.find(key, None, may_be_stale).await
    }

    async fn read_again(
        &self,
        key: &Key,
        copy: &adapter::Document<i64>,
        may_be_stale: bool,
    ) -> Result<Read<i64>> {
        let text = doc! {"$cond": [{"$eq": ["$version", copy.version]}, "", "$text"]};
        let mut read = self.find(key, Some(doc! {"version": 1, "text": text}), may_be_stale).await?;
        if let Some(document) = &mut read.document
            && document.version == copy.version
        {
            document.text.clone_from(&copy.text);
        }
        Ok(read)
    }

    async fn write(&self, key: &Key, previous: Option<&i64>, write: &Write) -> Result<Option<Written<i64>>> {
        if self.needs_new_read(&id(key.kind, &key.name)).await? {
            return Ok(None);
        }
        let version =
            getrandom::u64().map_err(|error| Failure::new(StoreErrorKind::Unexpected, error.to_string()))?;
        let version = version.cast_signed();
        // No document has the second condition, so the upsert inserts, or fails as a duplicate.
        let condition = previous.map_or_else(|| doc! {"$type": "minKey"}, |previous| doc! {"$eq": *previous});
        let mut update = doc! {
            "$set": {"version": version, "text": write.text.as_str(), "active": write.is_active},
            "$currentDate": {"written": true},
            "$inc": {"wakes": i64::from(write.wakes)},
        };
        if !write.departed.is_empty() {
            let fields = write.departed.iter().map(|waiter| (format!("refreshed.{waiter}"), Bson::Null));
            update.insert("$unset", fields.collect::<Document>());
        }
        let request = self
            .collection
            .find_one_and_update(doc! {"_id": id(key.kind, &key.name), "version": condition}, update);
        let request = request
            .upsert(previous.is_none())
            .return_document(ReturnDocument::After)
            .max_time(self.time_limit);
        match request.projection(doc! {"_id": 0, "written": 1}).await {
            Ok(written) => {
                written.map(|written| Ok(Written { version, now: time(&written, "written")? })).transpose()
            }
            Err(error) if previous.is_none() && error::is_duplicate(&error) => Ok(None),
            Err(error) => Err(self.failure(&error)),
        }
    }

    async fn refresh(&self, key: &Key, waiter: &str) -> Result<()> {
        let update = doc! {"$currentDate": {format!("refreshed.{waiter}"): true}};
        let updated = self.collection.update_one(doc! {"_id": id(key.kind, &key.name)}, update).await;
        updated.map(drop).map_err(|error| self.failure(&error))
    }

    async fn delete(&self, key: &Key, version: &i64) -> Result<bool> {
        let deleted =
            self.collection.delete_one(doc! {"_id": id(key.kind, &key.name), "version": *version}).await;
        Ok(deleted.map_err(|error| self.failure(&error))?.deleted_count == 1)
    }

    async fn list(&self, query: &Query) -> Result<Page<i64>> {
        let (mut page, shard_time) = tokio::try_join!(self.page(query), self.shard_time())?;
        if let Some(now) = shard_time {
            page.documents.iter_mut().for_each(|(_, read)| read.now = now);
        }
        Ok(page)
    }

    async fn watch(&self, key: &Key) -> Result<Option<Changes>> {
        if !self.is_replicated() {
            return Ok(None);
        }
        let wakes = doc! {"updateDescription.updatedFields.wakes": {"$exists": true}};
        let filter = doc! {"documentKey._id": id(key.kind, &key.name), "$or": [{"operationType": {"$ne": "update"}}, wakes]};
        let request =
            self.collection.watch().pipeline([doc! {"$match": filter}, doc! {"$project": {"_id": 1}}]);
        // Without the permission, waiters poll.
        let Ok(changes) = request.await else { return Ok(None) };
        let changes = changes.with_type::<Document>().take_while(|change| std::future::ready(change.is_ok()));
        Ok(Some(changes.map(drop).boxed()))
    }

    async fn describe(&self) -> Result<String> {
        doctor::describe(self).await
    }

    async fn checkup(&self) -> Result<Vec<Check>> {
        Ok(doctor::checkup(self).await)
    }

    async fn close(&self) {
        self.client.clone().shutdown().immediate(true).await;
    }
}
