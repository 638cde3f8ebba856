//! Connects and logs in, with the settings that locks need.

mod dialer;
mod heartbeats;
mod slow_start;
mod tls;

use std::collections::HashSet;
use std::sync::Mutex;
use std::time::Duration;

use leasehold_adapter::{Failure, Result};
use mongodb::bson::Document;
use mongodb::options::{Acknowledgment, ClientOptions, Tls, WriteConcern};
use mongodb::{Client, Collection};

use self::dialer::{Dialer, Session};
use self::heartbeats::Heartbeats;
pub(crate) use self::slow_start::SlowStart;
use crate::config::{Members, Settings};
use crate::error::{classify, is_timeout};

/// Enough for the adapter's concurrent requests and change streams.
const MAX_CONNECTIONS: u32 = 32;
/// The driver closes a pooled connection that is unused for this long. By default it would keep those of a burst forever.
const MAX_IDLE: Duration = Duration::from_secs(180);

#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) client: Client,
    pub(crate) collection: Collection<Document>,
    /// The primary's description of itself.
    pub(crate) hello: Document,
    pub(crate) user: Option<String>,
    pub(crate) tls: Option<bool>,
    /// How long the server may work on a request that the client has given up.
    pub(crate) time_limit: Duration,
    pub(crate) index: tokio::sync::OnceCell<()>,
    /// The ids of the documents that were read with a router's time, and not written since.
    pub(crate) timed_by_router: Mutex<HashSet<String>>,
    members: Members,
    heartbeats: Heartbeats,
    dialer: Dialer,
}

impl Server {
    pub(crate) async fn connect(settings: &Settings) -> Result<Self> {
        let time_limit = settings.timeout * 4;
        let attempt = |password: Option<leasehold_core::Secret>| async move {
            let failure = |error| classify(&error, &settings.database);
            let mut options = ClientOptions::parse(settings.connection.clone()).await.map_err(failure)?;
            if let (Some(credential), Some(password)) = (&mut options.credential, password) {
                credential.password = Some(password.expose().to_owned());
            }
            let majority = WriteConcern::builder().w(Acknowledgment::Majority).journal(true);
            options.write_concern = Some(majority.w_timeout(time_limit).build());
            options.max_pool_size = Some(MAX_CONNECTIONS);
            options.max_idle_time = Some(MAX_IDLE);
            options.max_connecting = Some(MAX_CONNECTIONS / 4);
            options.app_name.get_or_insert_with(|| "leasehold".to_owned());
            // A repeat that fails would hide whether the first write was executed.
            options.retry_writes = Some(false);
            let user = options.credential.as_ref().and_then(|credential| credential.username.clone());
            let tls = match &options.tls {
                Some(Tls::Enabled(tls)) => Some(tls.allow_invalid_certificates != Some(true)),
                _ => None,
            };
            let mut dialer = Dialer::new(options, settings);
            let Session { client, heartbeats, hello } = dialer.connect().await?;
            let collection = client.database(&settings.database).collection(&settings.collection);
            Ok(Self {
                client,
                collection,
                hello,
                user,
                tls,
                time_limit,
                index: Default::default(),
                timed_by_router: Mutex::default(),
                members: settings.members.clone(),
                heartbeats,
                dialer,
            })
        };
        Failure::log_in(settings.password.as_ref(), time_limit, attempt).await
    }

    /// Returns whether this is a replica set or a sharded cluster.
    pub(crate) fn is_replicated(&self) -> bool {
        self.hello.contains_key("setName") || self.is_sharded()
    }

    /// Returns whether the replica set has one member, which no other can have replaced.
    pub(crate) fn is_alone(&self) -> bool {
        self.heartbeats.is_alone()
    }

    pub(crate) fn is_sharded(&self) -> bool {
        self.hello.get_str("msg").is_ok_and(|kind| kind == "isdbgrid")
    }

    /// Returns how many routers respond within `window` of the first, and the number of all, unless they are hidden.
    pub(crate) async fn routers(&self, window: Duration) -> Option<(usize, usize)> {
        self.dialer.routers(window).await
    }

    pub(crate) fn failure(&self, error: &mongodb::error::Error) -> Failure {
        let cause = self.members.timeout_cause().filter(|_| is_timeout(error));
        cause.map_or_else(|| classify(error, &self.collection.namespace().db), Failure::unknown)
    }
}
