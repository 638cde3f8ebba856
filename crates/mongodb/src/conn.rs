//! Connects and logs in, with the settings that locks need.

mod heartbeats;

use std::time::Duration;

use leasehold_adapter::{Failure, Result};
use mongodb::bson::{Document, doc};
use mongodb::options::{Acknowledgment, ClientOptions, Tls, WriteConcern};
use mongodb::{Client, Collection};

use self::heartbeats::Heartbeats;
use crate::config::Settings;
use crate::error::classify;

/// Enough for the adapter's concurrent requests and change streams.
const MAX_CONNECTIONS: u32 = 32;
/// Less than the client's default timeout, so that its error says why no server was found.
const MIN_SELECTION_TIME: Duration = Duration::from_secs(3);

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
    heartbeats: Heartbeats,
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
            options.server_selection_timeout = Some(MIN_SELECTION_TIME.max(settings.timeout * 2));
            (options.max_pool_size, options.max_connecting) =
                (Some(MAX_CONNECTIONS), Some(MAX_CONNECTIONS / 4));
            options.app_name.get_or_insert_with(|| "leasehold".to_owned());
            // A repeat that fails would hide whether the first write was executed.
            options.retry_writes = Some(false);
            let user = options.credential.as_ref().and_then(|credential| credential.username.clone());
            let tls = match &options.tls {
                Some(Tls::Enabled(tls)) => Some(tls.allow_invalid_certificates != Some(true)),
                _ => None,
            };
            let heartbeats = Heartbeats::of(&mut options);
            let client = Client::with_options(options).map_err(failure)?;
            let admin = client.database("admin");
            let hello = tokio::select! {
                hello = admin.run_command(doc! {"hello": 1}).into_future() => hello.map_err(failure)?,
                failure = heartbeats.all_fail() => return Err(failure),
            };
            let collection = client.database(&settings.database).collection(&settings.collection);
            Ok(Self {
                client,
                collection,
                hello,
                user,
                tls,
                time_limit,
                index: Default::default(),
                heartbeats,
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

    pub(crate) fn failure(&self, error: &mongodb::error::Error) -> Failure {
        classify(error, &self.collection.namespace().db)
    }
}
