//! Lists documents.

use leasehold_adapter::{Page, Query, Read, Result};
use mongodb::IndexModel;
use mongodb::bson::{DateTime, Document, doc};
use mongodb::options::{IndexOptions, ReadConcern};

use super::{PAGE_SIZE, id, parse, time};
use crate::conn::Server;

impl Server {
    pub(super) async fn page(&self, query: &Query) -> Result<Page<i64>> {
        let first = id(query.kind, &query.prefix);
        let mut range = doc! {"$gte": first.as_str(), "$lt": format!("{first}{0}{0}", char::MAX)};
        if let Some(from) = query.from.as_deref().filter(|from| from.starts_with(&first)) {
            range.insert("$gt", from);
        }
        let mut filter = doc! {"_id": range};
        if query.only_active {
            self.index.get_or_init(|| self.create_index()).await;
            filter.insert("active", true);
        }
        if let Some(since) = query.written_since {
            filter.insert(
                "written",
                doc! {"$gte": DateTime::from_millis((since.as_micros() / 1000).cast_signed())},
            );
        }
        let pipeline = vec![
            doc! {"$match": filter},
            doc! {"$sort": {"_id": 1}},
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
        let last = found.get(PAGE_SIZE - 1).and_then(|last| last.get_str("_id").ok());
        Ok(Page { documents: found.iter().filter_map(read).collect(), next: last.map(str::to_owned) })
    }

    /// Lets a listing skip the idle locks. It works without the index too, so a refusal is ignored.
    async fn create_index(&self) {
        let options = IndexOptions::builder().partial_filter_expression(doc! {"active": true}).build();
        let index = IndexModel::builder().keys(doc! {"active": 1, "_id": 1}).options(options).build();
        drop(self.collection.create_index(index).await);
    }
}
