//! Lists documents.

use std::time::Duration;

use leasehold_adapter::{Kind, Page, Query, Read, Result};
use mongodb::IndexModel;
use mongodb::bson::{DateTime, Document, doc};
use mongodb::options::{IndexOptions, ReadConcern};

use super::{PAGE_SIZE, id, parse, time};
use crate::conn::Server;

/// How long a listing waits for its indexes. Those of a large collection take longer, and are built meanwhile.
const INDEX_WAIT: Duration = Duration::from_millis(300);

impl Server {
    pub(super) async fn page(&self, query: &Query) -> Result<Page<i64>> {
        if query.only_active || query.newest_first {
            self.index.get_or_init(|| self.create_indexes()).await;
        }
        let order = if query.newest_first {
            doc! {"written": -1, "_id": -1}
        } else {
            doc! {"_id": 1}
        };
        let pipeline = vec![
            doc! {"$match": filter(query)},
            doc! {"$sort": order},
            doc! {"$limit": PAGE_SIZE as i64},
            doc! {"$addFields": {"now": "$$NOW"}},
        ];
        let found = self.aggregate(pipeline, ReadConcern::local()).await?;
        let read = |stored: &Document| {
            let name = stored.get_str("_id").ok()?.split_once(':')?.1.to_owned();
            Some((
                name,
                Read {
                    document: Some(parse(stored).ok()?),
                    now: time(stored, "now").ok()?,
                    may_be_stale: true,
                },
            ))
        };
        let next = found.get(PAGE_SIZE - 1).and_then(|last| position(query, last));
        Ok(Page { documents: found.iter().filter_map(read).collect(), next })
    }

    /// Lets a listing skip idle locks and old history. It works without the indexes too, so a refusal is ignored.
    async fn create_indexes(&self) {
        let index = |keys: Document, only: Document| {
            let options = IndexOptions::builder().partial_filter_expression(only).build();
            IndexModel::builder().keys(keys).options(options).build()
        };
        let indexes = [
            index(doc! {"active": 1, "_id": 1}, doc! {"active": true}),
            index(doc! {"written": -1, "_id": -1}, doc! {"_id": range(Kind::History, "")}),
        ];
        let collection = self.collection.clone();
        let created = tokio::spawn(async move { drop(collection.create_indexes(indexes).await) });
        drop(tokio::time::timeout(INDEX_WAIT, created).await);
    }
}

/// Returns the condition for the ids of the names with a prefix.
fn range(kind: Kind, prefix: &str) -> Document {
    let first = id(kind, prefix);
    doc! {"$gte": first.as_str(), "$lt": format!("{first}{0}{0}", char::MAX)}
}

fn filter(query: &Query) -> Document {
    let mut conditions = vec![doc! {"_id": range(query.kind, &query.prefix)}];
    if query.only_active {
        conditions.push(doc! {"active": true});
    }
    if let Some(since) = query.written_since {
        let since = DateTime::from_millis((since.as_micros() / 1000).cast_signed());
        conditions.push(doc! {"written": {"$gte": since}});
    }
    conditions.extend(query.from.as_deref().and_then(|from| after(query, from)));
    doc! {"$and": conditions}
}

/// Returns the position after a document: its id, and before that its time if the newest come first.
fn position(query: &Query, last: &Document) -> Option<String> {
    let id = last.get_str("_id").ok()?;
    if query.newest_first {
        Some(format!("{} {id}", last.get_datetime("written").ok()?.timestamp_millis()))
    } else {
        Some(id.to_owned())
    }
}

/// Returns the condition for the documents after a position, or `None` if that is another listing's.
fn after(query: &Query, from: &str) -> Option<Document> {
    if !query.newest_first {
        return from.starts_with(&id(query.kind, &query.prefix)).then(|| doc! {"_id": {"$gt": from}});
    }
    let (millis, id) = from.split_once(' ')?;
    let written = DateTime::from_millis(millis.parse().ok()?);
    Some(doc! {"written": {"$lte": written}, "$or": [{"written": {"$lt": written}}, {"_id": {"$lt": id}}]})
}
