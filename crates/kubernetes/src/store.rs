//! The adapter's requests, on Leases.

use std::fmt;

use async_trait::async_trait;
use futures_util::StreamExt as _;
use http::{Method, StatusCode};
use http_body_util::BodyDataStream;
use leasehold_adapter::{
    Backend, Changes, Connection, Key, Page, Profile, Query, Read, Result, Timing, Write, Written,
};
use leasehold_core::{Check, Clock, Wake};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::config::Settings;
use crate::conn::{Api, Reply};
use crate::doctor;
use crate::schema::{self, Lease, object_name};

/// An object's annotations may have 256 KiB.
const MAX_BYTES: usize = 240 << 10;
const PAGE_SIZE: usize = 100;
/// The responses to a write whose condition has failed.
const CONFLICTS: [StatusCode; 2] = [StatusCode::CONFLICT, StatusCode::NOT_FOUND];

pub(crate) struct Kubernetes {
    pub(crate) settings: Settings,
    pub(crate) clock: Clock,
}

impl fmt::Display for Kubernetes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "kubernetes://{}", self.settings.namespace)?;
        self.settings.context.iter().try_for_each(|context| write!(f, "?context={context}"))
    }
}

#[async_trait]
impl Backend for Kubernetes {
    type Connection = Api;

    fn profile(&self) -> Profile {
        let mut profile = Profile::new(Timing::Observed);
        (profile.wake, profile.max_bytes, profile.timeout) = (Wake::Push, MAX_BYTES, self.settings.timeout);
        profile
    }

    async fn connect(&self) -> Result<Api> {
        Api::connect(&self.settings, &self.clock).await
    }
}

impl Api {
    fn path_of(&self, key: &Key) -> String {
        self.leases(&format!("/{}", object_name(key)))
    }

    async fn page(&self, query: &Query, from: &str) -> Result<Reply> {
        let selector = schema::selector(query.kind);
        let [selector, from] =
            [selector.as_str(), from].map(|text| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string());
        let expected: &[_] = if from.is_empty() { &[] } else { &[StatusCode::GONE, StatusCode::BAD_REQUEST] };
        let path = self.leases(&format!("?limit={PAGE_SIZE}&labelSelector={selector}&continue={from}"));
        self.call(Method::GET, &path, None, expected).await
    }
}

#[async_trait]
impl Connection for Api {
    type Version = Lease;

    async fn read(&self, key: &Key, _may_be_stale: bool) -> Result<Read<Lease>> {
        let Reply { code, body, now } =
            self.call(Method::GET, &self.path_of(key), None, &[StatusCode::NOT_FOUND]).await?;
        let document = code.is_success().then(|| schema::read(key, body)).transpose()?;
        Ok(Read { document, now, may_be_stale: false })
    }

    async fn write(
        &self,
        key: &Key,
        previous: Option<&Lease>,
        write: &Write,
    ) -> Result<Option<Written<Lease>>> {
        let lease = schema::write(key, previous, write);
        let Reply { code, body, now } = match previous {
            Some(_) => self.call(Method::PUT, &self.path_of(key), Some(&lease), &CONFLICTS).await?,
            None => self.call(Method::POST, &self.leases(""), Some(&lease), &[StatusCode::CONFLICT]).await?,
        };
        Ok(code.is_success().then(|| Written { version: schema::version(body), now }))
    }

    async fn delete(&self, key: &Key, lease: &Lease) -> Result<bool> {
        if key.kind == leasehold_adapter::Kind::Lock && !schema::is_own(lease) {
            return Ok(false);
        }
        let metadata = &lease["metadata"];
        let options = json!({"preconditions": {"uid": metadata["uid"], "resourceVersion": metadata["resourceVersion"]}});
        Ok(self.call(Method::DELETE, &self.path_of(key), Some(&options), &CONFLICTS).await?.code.is_success())
    }

    async fn list(&self, query: &Query) -> Result<Page<Lease>> {
        let position =
            |reply: &Reply| reply.body["metadata"]["continue"].as_str().unwrap_or_default().to_owned();
        let mut reply = self.page(query, query.from.as_deref().unwrap_or_default()).await?;
        // The refusal of an expired position has one that continues on current data.
        if !reply.code.is_success() {
            reply = self.page(query, &position(&reply)).await?;
        }
        let (next, now) = (Some(position(&reply)).filter(|next| !next.is_empty()), reply.now);
        let items = if let Value::Array(items) = reply.body["items"].take() { items } else { Vec::new() };
        let read = |mut lease: Value| {
            // The items of a list lack their type.
            (lease["apiVersion"], lease["kind"]) = ("coordination.k8s.io/v1".into(), "Lease".into());
            let name = schema::document_name(&lease).to_owned();
            let key = Key { kind: query.kind, name };
            (lease["metadata"]["name"] == object_name(&key)).then(|| {
                (key.name, Read { document: Some(schema::document(lease)), now, may_be_stale: true })
            })
        };
        Ok(Page { documents: items.into_iter().filter(Value::is_object).filter_map(read).collect(), next })
    }

    async fn watch(&self, key: &Key) -> Result<Option<Changes>> {
        let path = self.leases(&format!(
            "?watch=true&resourceVersion=0&fieldSelector=metadata.name%3D{}",
            object_name(key)
        ));
        let chunks = BodyDataStream::new(self.stream(&path).await?);
        Ok(Some(chunks.take_while(|chunk| std::future::ready(chunk.is_ok())).map(drop).boxed()))
    }

    fn revision(lease: &Lease) -> Option<u64> {
        lease["metadata"]["resourceVersion"].as_str()?.parse().ok()
    }

    async fn describe(&self) -> Result<String> {
        doctor::describe(self).await
    }

    async fn checkup(&self) -> Result<Vec<Check>> {
        doctor::checkup(self).await
    }
}
