//! What the driver's monitors have last seen of each server.
//!
//! The driver itself reports a refused connection or certificate only when its search for a primary times out.

use std::collections::HashMap;
use std::sync::Arc;

use leasehold_adapter::Failure;
use leasehold_core::{Code, StoreErrorKind};
use mongodb::bson::Document;
use mongodb::event::EventHandler;
use mongodb::event::sdam::SdamEvent;
use mongodb::options::{ClientOptions, ServerAddress};
use tokio::sync::watch;

use crate::error;

#[derive(Debug, Clone)]
enum Seen {
    /// The server is usable, and its replica set has this many members.
    Members(usize),
    Unusable {
        failure: Failure,
        is_outage: bool,
    },
}

#[derive(Debug)]
pub(super) struct Heartbeats {
    seen: Arc<watch::Sender<HashMap<ServerAddress, Seen>>>,
    seeds: Vec<ServerAddress>,
}

impl Heartbeats {
    /// Subscribes to the heartbeats of the client that will be made from `options`.
    pub(super) fn of(options: &mut ClientOptions) -> Self {
        let seen = Arc::new(watch::Sender::new(HashMap::new()));
        let (sender, set) = (seen.clone(), options.repl_set_name.clone());
        options.sdam_event_handler = Some(EventHandler::callback(move |event| {
            let (address, seen) = match event {
                SdamEvent::ServerHeartbeatSucceeded(event) => {
                    (event.server_address, judge(&event.reply, set.as_deref()))
                }
                SdamEvent::ServerHeartbeatFailed(event) => {
                    let reason = format!("{}: {}", event.server_address, event.failure.kind);
                    let (failure, is_outage) =
                        (error::unreachable(&reason), !reason.contains(error::UNTRUSTED));
                    (event.server_address, Seen::Unusable { failure, is_outage })
                }
                _ => return,
            };
            sender.send_modify(|all| drop(all.insert(address, seen)));
        }));
        Self { seen, seeds: options.hosts.clone() }
    }

    /// Returns once no server is usable, with the reason. An error in the configuration comes before an outage.
    pub(super) async fn all_fail(&self) -> Failure {
        let mut changes = self.seen.subscribe();
        loop {
            let failure = {
                let all = changes.borrow_and_update();
                let failures = all.values().map(|seen| match seen {
                    Seen::Unusable { failure, is_outage } => Some((*is_outage, failure.clone())),
                    Seen::Members(_) => None,
                });
                let failures = failures.collect::<Option<Vec<_>>>();
                let failures = failures.filter(|_| self.seeds.iter().all(|seed| all.contains_key(seed)));
                failures.into_iter().flatten().min_by_key(|(is_outage, _)| *is_outage)
            };
            match failure {
                Some((_, failure)) => return failure,
                // `self` keeps the sender alive.
                None => drop(changes.changed().await),
            }
        }
    }

    /// Returns whether the server is the only member of its replica set.
    pub(super) fn is_alone(&self) -> bool {
        let all = self.seen.borrow();
        !all.is_empty() && all.values().all(|seen| matches!(seen, Seen::Members(1)))
    }
}

fn judge(hello: &Document, wanted: Option<&str>) -> Seen {
    let wrong = |message: String, help: String| Seen::Unusable {
        failure: Failure::new(StoreErrorKind::Denied, message).code(Code::URL).help(help),
        is_outage: false,
    };
    match (wanted, hello.get_str("setName").ok()) {
        (Some(wanted), Some(found)) if wanted != found => wrong(
            format!("the server's replica set is {found:?}, not {wanted:?}"),
            format!("check the host, or write replicaSet={found}"),
        ),
        // A member that has not been configured yet has no name.
        (Some(wanted), None) if !hello.contains_key("isreplicaset") => wrong(
            format!("the server is not a member of the replica set {wanted:?}"),
            "check the host, or remove replicaSet=".to_owned(),
        ),
        _ => Seen::Members(
            ["hosts", "passives", "arbiters"]
                .iter()
                .map(|list| hello.get_array(list).map_or(0, Vec::len))
                .sum(),
        ),
    }
}
