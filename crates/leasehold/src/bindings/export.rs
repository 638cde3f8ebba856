//! Hands a lease to a process that does not run yet, such as the worker of a task queue.
//!
//! The sender transfers the lease to a claim that nobody renews, and whose TTL is the time that the receiver has. So the
//! ticket outlives the sender, and a ticket that nobody uses frees the lock by itself.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use leasehold_core::{Claim, ConfigError, Owner, Result};

use crate::client::Leasehold;
use crate::engine::options::{AcquireOptions, DetachedOptions};
use crate::lease::Lease;
use crate::lease::acquire::Acquire;
use crate::lease::ticket::LeaseTicket;
use crate::namespace::strip_namespace;

/// Tickets wait in queues during a deployment, so later releases must read this format.
const PREFIX: &str = "lht1.";
/// Well above the size of a ticket with the longest name, owner and note.
const MAX_TICKET_BYTES: usize = 32 << 10;

/// Returns why [`export`] would refuse, without ending the lease.
pub fn check(lease: &Lease, within: Option<Duration>) -> Result<()> {
    lease.check_transfer()?;
    let within = within.unwrap_or(lease.ttl());
    let range = &lease.client().capabilities().ttl;
    if range.contains(&within) {
        return Ok(());
    }
    let message = format!("a ticket cannot be valid for {within:?}");
    Err(ConfigError::new(message).help(format!("choose {:?} to {:?}", range.start(), range.end())).into())
}

/// Ends the lease for its holder, and returns a ticket that is valid for `within`, by default the TTL. After an error or
/// a cancellation, the lock is released.
pub async fn export(lease: Lease, within: Option<Duration>) -> Result<String> {
    check(&lease, within)?;
    let client = lease.client().clone();
    let ttl = lease.ttl();
    let pending = lease.hand_over().await?;
    let owner = Owner { pid: 0, program: "exported".to_owned(), ..Owner::clone(&client.shared.owner) };
    let options = AcquireOptions {
        ttl: within.unwrap_or(ttl),
        detached: Some(Box::new(DetachedOptions {
            owner: Arc::new(owner),
            id: None,
            may_repeat_claim: true,
        })),
        ..pending.ticket().clone().into_takeover()
    };
    let waiting = Acquire::new(client, options.into(), None, false).one().await?;
    let LeaseTicket { claim, tenure, transferring: _ } = waiting.ticket().await?;
    waiting.keep();
    let ticket = LeaseTicket { claim: Claim { ttl, ..claim }, tenure, transferring: true };
    Ok([PREFIX, &URL_SAFE_NO_PAD.encode(ticket.to_bytes())].concat())
}

/// Parses the result of [`export`]. The error does not show the text, which is a secret.
pub fn parse(text: &str) -> Result<LeaseTicket> {
    let encoded = text.trim().strip_prefix(PREFIX).filter(|encoded| encoded.len() <= MAX_TICKET_BYTES);
    let bytes = encoded.and_then(|encoded| URL_SAFE_NO_PAD.decode(encoded).ok());
    bytes.and_then(|bytes| LeaseTicket::from_bytes(&bytes).ok()).ok_or_else(|| {
        ConfigError::new("this is not a lease's ticket")
            .help("pass the whole text that `export` returned")
            .into()
    })
}

/// Takes the lease over. Also returns its name without the namespace, as the sender knew it.
pub async fn take_over(client: &Leasehold, ticket: LeaseTicket) -> Result<(String, Lease)> {
    let name = ticket.name().as_str();
    let Some(short_name) = strip_namespace(name, client.namespace()) else {
        let message =
            format!("the ticket is for {name}, which is not in the namespace {}", client.namespace());
        return Err(ConfigError::new(message).help("connect with the sender's namespace").into());
    };
    Ok((short_name.to_owned(), client.take_over(ticket).await?))
}
