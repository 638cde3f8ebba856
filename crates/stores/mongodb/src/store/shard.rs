//! Reads the time of a shard, which also dates each write and refresh.
//!
//! A router evaluates `$$NOW` on its own clock, and only `$currentDate` in an update is left to the shard. So a read
//! through a router is an update of one field, which keeps the version and wakes nobody.

use leasehold_adapter::{Read, Result};
use leasehold_core::ServerTime;
use leasehold_core::poison::IgnorePoison as _;
use mongodb::bson::{Document, doc};
use mongodb::options::{Acknowledgment, ReturnDocument, WriteConcern};

use super::{parse, time};
use crate::conn::Server;
use crate::error;

/// The number of documents `clock:N`, which are updated in place of one that does not exist. Updates of a single one would
/// wait for each other. No listing covers them.
const CLOCKS: u32 = 32;
/// Unlike any field of another program, whose document gets it too if it has a lock's id.
const FIELD: &str = "leaseholdRead";

/// A result of the driver.
type Reply<T> = mongodb::error::Result<T>;

impl Server {
    /// Reads a document with its shard's time. Returns `None` if the server refuses updates, as it does a reader's.
    pub(super) async fn read_on_shard(
        &self,
        id: &str,
        projection: Option<Document>,
        may_be_stale: bool,
    ) -> Result<Option<Read<i64>>> {
        let Some((stored, dated)) =
            self.unless_refused(self.find_dated(id, projection, may_be_stale).await)?
        else {
            self.timed_by_router.lock().ignore_poison().insert(id.to_owned());
            return Ok(None);
        };
        let document = stored.as_ref().map(parse).transpose()?;
        Ok(Some(Read { document, now: time(&dated, FIELD)?, may_be_stale }))
    }

    /// Returns the shard's time, or `None` if there is no shard or it refuses updates.
    pub(crate) async fn shard_time(&self) -> Result<Option<ServerTime>> {
        if !self.is_sharded() {
            return Ok(None);
        }
        let dated = self.unless_refused(self.date_clock(true).await)?;
        dated.map(|dated| time(&dated, FIELD)).transpose()
    }

    /// Returns whether a write must wait for another read, because it may have been decided on a router's time.
    pub(super) async fn needs_new_read(&self, id: &str) -> Result<bool> {
        if !self.timed_by_router.lock().ignore_poison().remove(id) {
            return Ok(false);
        }
        // If updates are still refused, that is the write's error.
        self.date_clock(true).await.map(|_| true).map_err(|error| self.failure(&error))
    }

    /// Returns the document if it exists, and one that has the time.
    async fn find_dated(
        &self,
        id: &str,
        projection: Option<Document>,
        may_be_stale: bool,
    ) -> Reply<(Option<Document>, Document)> {
        if let Some(mut stored) = self.date(id, false, projection, may_be_stale).await? {
            let dated = stored.remove(FIELD).map(|now| doc! {FIELD: now}).unwrap_or_default();
            return Ok((Some(stored), dated));
        }
        // An update that changes nothing does not show that the primary is still one. The clock's does.
        Ok((None, self.date_clock(may_be_stale).await?))
    }

    async fn date_clock(&self, may_be_stale: bool) -> Reply<Document> {
        let id = format!("clock:{}", getrandom::u32().unwrap_or_default() % CLOCKS);
        self.date(&id, true, None, may_be_stale).await.map(Option::unwrap_or_default)
    }

    async fn date(
        &self,
        id: &str,
        creates: bool,
        projection: Option<Document>,
        may_be_stale: bool,
    ) -> Reply<Option<Document>> {
        let request =
            self.collection.find_one_and_update(doc! {"_id": id}, doc! {"$currentDate": {FIELD: true}});
        let mut request =
            request.upsert(creates).return_document(ReturnDocument::After).max_time(self.time_limit);
        if let Some(mut projection) = projection {
            projection.insert(FIELD, 1);
            request = request.projection(projection);
        }
        if may_be_stale {
            let primary = WriteConcern::builder().w(Acknowledgment::Nodes(1)).journal(false).build();
            request.write_concern(primary).await
        } else {
            request.await
        }
    }

    fn unless_refused<T>(&self, reply: Reply<T>) -> Result<Option<T>> {
        match reply {
            Ok(value) => Ok(Some(value)),
            Err(error) if error::refuses_writes(&error) => Ok(None),
            Err(error) => Err(self.failure(&error)),
        }
    }
}
