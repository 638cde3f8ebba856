//! The adapter's requests, on Leases.

mod list;

use std::fmt;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::StreamExt as _;
use http::{Method, StatusCode};
use http_body_util::BodyDataStream;
use leasehold_adapter::{
    Backend, Changes, Connection, Document, Key, Page, Profile, Query, Read, Result, Write, Written,
};
use leasehold_core::{Check, Clock, ServerTime, Wake};
use serde_json::json;

use crate::config::Settings;
use crate::conn::{Api, Reply};
use crate::doctor;
use crate::schema::{self, Lease, object_name, resource_version};

/// An object's annotations may have 256 KiB.
const MAX_BYTES: usize = 240 << 10;
/// A write that is under way when etcd loses its leader fails after 7 s, and a dead connection is replaced sooner.
const FAILOVER_TTL: Duration = Duration::from_secs(30);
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
        let mut profile = Profile::new(self.settings.timing);
        profile.wake = Wake::Push;
        profile.max_bytes = MAX_BYTES;
        profile.timeout = self.settings.timeout;
        if self.settings.is_timeout_explicit {
            profile.patience = Duration::ZERO;
        }
        profile
    }

    async fn connect(&self) -> Result<Api> {
        Api::connect(&self.settings, &self.clock).await
    }

    fn failover_ttl(&self) -> Option<Duration> {
        Some(FAILOVER_TTL)
    }
}

impl Api {
    fn path_of(&self, key: &Key) -> String {
        self.leases(&format!("/{}", object_name(key)))
    }
}

#[async_trait]
impl Connection for Api {
    type Version = Lease;

    async fn read(&self, key: &Key, _may_be_stale: bool) -> Result<Read<Lease>> {
        let Reply { code, body, now, is_dated } =
            self.call(Method::GET, &self.path_of(key), None, &[StatusCode::NOT_FOUND]).await?;
        let document = code.is_success().then(|| schema::read(key, body, is_dated)).transpose()?;
        Ok(Read { document, now, may_be_stale: false })
    }

    async fn read_again(&self, key: &Key, copy: &Document<Lease>, may_be_stale: bool) -> Result<Read<Lease>> {
        let table = self.table(&self.path_of(key)).await?;
        let current = resource_version(&table.body);
        if table.code.is_success() && current.is_some() && current == resource_version(&copy.version.object) {
            return Ok(Read { document: Some(copy.clone()), now: table.now, may_be_stale: false });
        }
        self.read(key, may_be_stale).await
    }

    async fn write(
        &self,
        key: &Key,
        previous: Option<&Lease>,
        write: &Write,
    ) -> Result<Option<Written<Lease>>> {
        let lease = schema::write(key, previous, write);
        let Reply { code, body, now, is_dated } = match previous {
            Some(_) => self.call(Method::PUT, &self.path_of(key), Some(&lease), &CONFLICTS).await?,
            None => self.call(Method::POST, &self.leases(""), Some(&lease), &[StatusCode::CONFLICT]).await?,
        };
        Ok(code.is_success().then(|| Written { version: schema::version(body, is_dated), now }))
    }

    async fn delete(&self, key: &Key, lease: &Lease) -> Result<bool> {
        if key.kind == leasehold_adapter::Kind::Lock && !schema::is_own(&lease.object) {
            return Ok(false);
        }
        let metadata = &lease.object["metadata"];
        let options = json!({"preconditions": {"uid": metadata["uid"], "resourceVersion": metadata["resourceVersion"]}});
        Ok(self.call(Method::DELETE, &self.path_of(key), Some(&options), &CONFLICTS).await?.code.is_success())
    }

    async fn list(&self, query: &Query) -> Result<Page<Lease>> {
        self.page(query).await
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
        resource_version(&lease.object)?.parse().ok()
    }

    fn stamp(lease: &Lease) -> Option<ServerTime> {
        lease.stamp
    }

    async fn describe(&self) -> Result<String> {
        doctor::describe(self).await
    }

    async fn checkup(&self) -> Result<Vec<Check>> {
        doctor::checkup(self).await
    }
}
