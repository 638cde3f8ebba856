//! Lists documents.

use std::time::Duration;

use leasehold_adapter::{Kind, Page, Query, Read, Result};
use mongodb::IndexModel;
use mongodb::bson::{DateTime, Document, doc};
use mongodb::options::{Hint, IndexOptions, ReadConcern};

use super::{PAGE_SIZE, id, parse, time};
use crate::conn::Server;

/// How long a listing waits for its indexes. Those of a large collection take longer, and are built meanwhile.
const INDEX_WAIT: Duration = Duration::from_millis(300);
/// The most documents that one request examines if it has no index of their times.
const WINDOW: i64 = 2000;

/// The order of a listing. Each keeps the work of one request small.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Ids,
    /// The newest first, by the index. A position is a time and an id.
    Times,
    /// Stands in for `Times` without the index, because higher names tend to be newer.
    IdsBackwards,
}

impl Server {
    pub(super) async fn page(&self, query: &Query) -> Result<Page<i64>> {
        if query.only_active || query.newest_first {
            self.index.get_or_init(|| self.create_indexes()).await;
        }
        let order = self.order_for(query).await;
        let mut conditions = vec![doc! {"_id": range(query.kind, &query.prefix)}];
        conditions.extend(query.from.as_deref().and_then(|from| after(query, order, from)));
        let end = if order == Order::IdsBackwards { self.end_of_window(&conditions).await? } else { None };
        conditions.extend(end.as_deref().map(|end| doc! {"_id": {"$gte": end}}));
        conditions.extend(filters(query));
        let pipeline = vec![
            doc! {"$match": {"$and": conditions}},
            doc! {"$sort": order.keys()},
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
        let next = found.get(PAGE_SIZE - 1).and_then(|last| position(order, last)).or(end);
        Ok(Page { documents: found.iter().filter_map(read).collect(), next })
    }

    async fn order_for(&self, query: &Query) -> Order {
        let is_indexed = match &query.from {
            _ if !query.newest_first => return Order::Ids,
            Some(from) => !from.starts_with(query.kind.as_str()),
            // A hint fails unless its index is ready. Any other failure also hits the next request.
            None => {
                let any = self.collection.find_one(doc! {"_id": range(Kind::History, "")});
                any.hint(Hint::Keys(Order::Times.keys())).projection(doc! {"_id": 1}).await.is_ok()
            }
        };
        if is_indexed { Order::Times } else { Order::IdsBackwards }
    }

    /// Returns the lowest id of the next [`WINDOW`], unless fewer documents are left.
    async fn end_of_window(&self, conditions: &[Document]) -> Result<Option<String>> {
        let pipeline = vec![
            doc! {"$match": {"$and": conditions.to_vec()}},
            doc! {"$sort": Order::IdsBackwards.keys()},
            doc! {"$project": {"_id": 1}},
            doc! {"$skip": WINDOW - 1},
            doc! {"$limit": 1},
        ];
        let found = self.aggregate(pipeline, ReadConcern::local()).await?;
        Ok(found.first().and_then(|last| last.get_str("_id").ok()).map(str::to_owned))
    }

    /// Lets a listing skip idle locks and old history. It works without the indexes too, so a refusal is ignored.
    async fn create_indexes(&self) {
        let index = |keys: Document, only: Document| {
            let options = IndexOptions::builder().partial_filter_expression(only).build();
            IndexModel::builder().keys(keys).options(options).build()
        };
        let indexes = [
            index(doc! {"active": 1, "_id": 1}, doc! {"active": true}),
            index(Order::Times.keys(), doc! {"_id": range(Kind::History, "")}),
        ];
        let collection = self.collection.clone();
        let created = tokio::spawn(async move { drop(collection.create_indexes(indexes).await) });
        drop(tokio::time::timeout(INDEX_WAIT, created).await);
    }
}

impl Order {
    fn keys(self) -> Document {
        match self {
            Self::Ids => doc! {"_id": 1},
            Self::Times => doc! {"written": -1, "_id": -1},
            Self::IdsBackwards => doc! {"_id": -1},
        }
    }
}

/// Returns the condition for the ids of the names with a prefix.
fn range(kind: Kind, prefix: &str) -> Document {
    let first = id(kind, prefix);
    doc! {"$gte": first.as_str(), "$lt": format!("{first}{0}{0}", char::MAX)}
}

fn filters(query: &Query) -> Vec<Document> {
    let mut conditions = Vec::new();
    if query.only_active {
        conditions.push(doc! {"active": true});
    }
    if let Some(since) = query.written_since {
        let since = DateTime::from_millis((since.as_micros() / 1000).cast_signed());
        conditions.push(doc! {"written": {"$gte": since}});
    }
    conditions
}

fn position(order: Order, last: &Document) -> Option<String> {
    let id = last.get_str("_id").ok()?;
    if order == Order::Times {
        Some(format!("{} {id}", last.get_datetime("written").ok()?.timestamp_millis()))
    } else {
        Some(id.to_owned())
    }
}

/// Returns the condition for the documents after a position, or `None` if that is another listing's.
fn after(query: &Query, order: Order, from: &str) -> Option<Document> {
    if order != Order::Times {
        let beyond = if order == Order::Ids { "$gt" } else { "$lt" };
        return from.starts_with(&id(query.kind, &query.prefix)).then(|| doc! {"_id": {beyond: from}});
    }
    let (millis, id) = from.split_once(' ')?;
    let written = DateTime::from_millis(millis.parse().ok()?);
    Some(doc! {"written": {"$lte": written}, "$or": [{"written": {"$lt": written}}, {"_id": {"$lt": id}}]})
}
