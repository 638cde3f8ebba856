//! A complete store, on a map that stands in for a database.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use leasehold_adapter::{
    Backend, Connection, Document, Key, Page, Profile, Query, Read, Result, Timing, Write, Written,
};
use leasehold_core::{Clock, ServerTime};

#[derive(Clone)]
pub(crate) struct Map {
    pub(crate) timing: Timing,
    pub(crate) clock: Clock,
    pub(crate) data: Arc<Mutex<Data>>,
}

#[derive(Default)]
pub(crate) struct Data {
    pub(crate) documents: HashMap<Key, Document<u64>>,
    /// One counter for all documents, so that no version recurs after a deletion.
    pub(crate) revision: u64,
}

impl Map {
    fn now(&self) -> ServerTime {
        ServerTime::from_micros(self.clock.wall_micros())
    }

    fn found(&self, document: Option<&Document<u64>>) -> Read<u64> {
        Read { document: document.cloned(), now: self.now(), may_be_stale: false }
    }
}

impl fmt::Display for Map {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("map:")
    }
}

#[async_trait]
impl Backend for Map {
    type Connection = Self;

    fn profile(&self) -> Profile {
        let mut profile = Profile::new(self.timing);
        profile.has_refresh = true;
        profile
    }

    async fn connect(&self) -> Result<Self> {
        Ok(self.clone())
    }
}

#[async_trait]
impl Connection for Map {
    type Version = u64;

    async fn read(&self, key: &Key, _may_be_stale: bool) -> Result<Read<u64>> {
        Ok(self.found(self.data.lock().unwrap().documents.get(key)))
    }

    async fn write(&self, key: &Key, previous: Option<&u64>, write: &Write) -> Result<Option<Written<u64>>> {
        let mut data = self.data.lock().unwrap();
        if data.documents.get(key).map(|document| &document.version) != previous {
            return Ok(None);
        }
        data.revision += 1;
        let version = data.revision;
        let mut refreshed = data.documents.remove(key).map_or_else(Vec::new, |old| old.refreshed);
        refreshed.retain(|(waiter, _)| !write.departed.contains(waiter));
        let document = Document { refreshed, ..Document::new(write.text.clone(), version) };
        data.documents.insert(key.clone(), document);
        Ok(Some(Written { version, now: self.now() }))
    }

    /// Optional. It keeps many waiters from conflicting with each other.
    async fn refresh(&self, key: &Key, waiter: &str) -> Result<()> {
        if let Some(document) = self.data.lock().unwrap().documents.get_mut(key) {
            document.refreshed.retain(|(other, _)| other != waiter);
            document.refreshed.push((waiter.to_owned(), self.now()));
        }
        Ok(())
    }

    async fn delete(&self, key: &Key, version: &u64) -> Result<bool> {
        let documents = &mut self.data.lock().unwrap().documents;
        let is_unchanged = documents.get(key).is_some_and(|document| document.version == *version);
        Ok(is_unchanged && documents.remove(key).is_some())
    }

    async fn list(&self, query: &Query) -> Result<Page<u64>> {
        let data = self.data.lock().unwrap();
        let matching = data.documents.iter().filter(|(key, _)| key.kind == query.kind);
        let documents = matching.map(|(key, document)| (key.name.clone(), self.found(Some(document))));
        Ok(Page { documents: documents.collect(), next: None })
    }

    fn revision(version: &u64) -> Option<u64> {
        Some(*version)
    }
}
