//! Lists Leases.

mod changes;

use http::{Method, StatusCode};
use leasehold_adapter::{Key, Page, Query, Read, Result};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use crate::conn::{Api, Reply};
use crate::schema::{self, Lease, object_name};

const PAGE_SIZE: usize = 100;

impl Api {
    pub(super) async fn page(&self, query: &Query) -> Result<Page<Lease>> {
        let position =
            |reply: &Reply| reply.body["metadata"]["continue"].as_str().unwrap_or_default().to_owned();
        let mut reply = self.request_page(query, query.from.as_deref().unwrap_or_default()).await?;
        // The refusal of an expired position has one that continues on current data.
        if !reply.code.is_success() {
            reply = self.request_page(query, &position(&reply)).await?;
        }
        let next = Some(position(&reply)).filter(|next| !next.is_empty());
        let now = reply.now;
        // A single page costs no more than a watch.
        if next.is_some() {
            self.follow(query, reply.body["metadata"]["resourceVersion"].as_str().unwrap_or_default()).await;
        }
        let items = if let Value::Array(items) = reply.body["items"].take() { items } else { Vec::new() };
        let read = |mut lease: Value| {
            // The items of a list lack their type.
            lease["apiVersion"] = "coordination.k8s.io/v1".into();
            lease["kind"] = "Lease".into();
            let name = schema::document_name(&lease).to_owned();
            let key = Key { kind: query.kind, name };
            (lease["metadata"]["name"] == object_name(&key)).then(|| {
                (
                    key.name,
                    Read { document: Some(schema::document(lease, reply.is_dated)), now, may_be_stale: true },
                )
            })
        };
        Ok(Page { documents: items.into_iter().filter(Value::is_object).filter_map(read).collect(), next })
    }

    /// Reports the changes after a version, if the query asks for them. Without the permission, the adapter lists again.
    async fn follow(&self, query: &Query, version: &str) {
        let Some(changes) = &query.changes else { return };
        let selector = encode(&schema::selector(query.kind));
        let version = encode(version);
        let options = format!(
            "?watch=true&allowWatchBookmarks=true&labelSelector={selector}&resourceVersion={version}"
        );
        if let Ok(watch) = self.stream(&self.leases(&options)).await {
            tokio::spawn(changes::report(watch, changes.clone()));
        }
    }

    async fn request_page(&self, query: &Query, from: &str) -> Result<Reply> {
        let selector = encode(&schema::selector(query.kind));
        let from = encode(from);
        let expected: &[_] = if from.is_empty() { &[] } else { &[StatusCode::GONE, StatusCode::BAD_REQUEST] };
        let path = self.leases(&format!("?limit={PAGE_SIZE}&labelSelector={selector}&continue={from}"));
        self.call(Method::GET, &path, None, expected).await
    }
}

fn encode(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}
