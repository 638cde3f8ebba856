//! Finds the lease that an enclosing `leasehold run` holds on a lock. Waiting for it would never end, and skipping the
//! work would make that run report a success.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use futures_util::FutureExt as _;
use leasehold_core::{Code, ConfigError, Entry, Error, LockMode, LockName, Op, Result, Store, Token};

use crate::client::{Client, Leasehold};
use crate::lease::Lease;
use crate::lease::ticket::LeaseTicket;
use crate::sys;

/// The variable that lists the enclosing runs, as `v1;TOKEN@SOCKET;..`.
pub const CHAIN_VARIABLE: &str = "LEASE_CHAIN";
/// The variable that has the slot of each enclosing run that has one, as a JSON object by token.
pub const SLOTS_VARIABLE: &str = "LEASE_SLOTS";
const COMMAND: &str = "leasehold";
const MAX_GENERATIONS: usize = 256;

/// Whether this process may descend from a run. `sudo` and `env -i` remove the variables.
static MAY_BE_NESTED: LazyLock<bool> = LazyLock::new(|| {
    std::env::var_os(CHAIN_VARIABLE).is_some() || ancestors().any(|(_, name)| name == COMMAND)
});

/// The locks of the innermost run, without their namespace.
static NAMES: LazyLock<Vec<String>> = LazyLock::new(|| {
    let names = std::env::var_os(CHAIN_VARIABLE).and(std::env::var("LEASE_NAME").ok());
    names.iter().flat_map(|names| names.split(',')).map(str::to_owned).collect()
});

/// An ancestor's lease.
#[derive(Debug)]
pub(crate) struct OuterLease {
    name: LockName,
    entry: Entry,
    pub(crate) token: Token,
    /// Whether this process has inherited its token. A pid alone may be that of another container.
    is_verified: bool,
}

/// Returns the pid and name of each ancestor, as far as the system tells.
fn ancestors() -> impl Iterator<Item = (u32, String)> {
    let all = std::iter::successors(sys::process_info(None), |child| sys::process_info(Some(child.parent)));
    all.skip(1).take(MAX_GENERATIONS).map(|process| (process.pid, process.name))
}

fn slots() -> BTreeMap<u64, String> {
    std::env::var(SLOTS_VARIABLE).ok().and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default()
}

/// Returns the value of [`SLOTS_VARIABLE`] for the command of a run that has this token and slot.
#[must_use]
pub fn slots_for_command(own: Option<(Token, &str)>) -> Option<String> {
    let mut slots = slots();
    slots.extend(own.map(|(token, slot)| (token.get(), slot.to_owned())));
    serde_json::to_string(&slots).ok().filter(|_| !slots.is_empty())
}

fn is_inherited(entry: &Entry, token: Token) -> bool {
    let link = format!(";{token}@");
    std::env::var(CHAIN_VARIABLE).is_ok_and(|chain| chain.contains(&link))
        || std::env::var("LEASE_HOLDER").is_ok_and(|holder| holder == entry.owner.id())
}

/// Returns the lease that an enclosing run has on the lock with this full name. Outside a run, it makes no request.
pub(crate) async fn find(client: &Client, name: &LockName) -> Result<Option<OuterLease>> {
    if !*MAY_BE_NESTED {
        return Ok(None);
    }
    let target = name.clone();
    let request = move |store: Arc<dyn Store>| {
        let target = target.clone();
        async move { store.inspect(&target).await }.boxed()
    };
    let holders = client.request_with_retry(Op::Inspect, Some(name.clone()), request).await?.holders;
    let mut local = holders.into_iter().filter(|entry| entry.owner.host == client.shared.owner.host);
    Ok(local.find_map(|entry| {
        let (token, (_, program)) = (entry.token?, ancestors().find(|(pid, _)| *pid == entry.owner.pid)?);
        let is_verified = is_inherited(&entry, token);
        (is_verified || program == COMMAND).then(|| OuterLease {
            name: name.clone(),
            entry,
            token,
            is_verified,
        })
    }))
}

/// Returns whether the innermost run has a lock of this name, in some store and namespace.
pub(crate) fn may_hold(name: &LockName) -> bool {
    NAMES.iter().any(|outer| name.as_str().ends_with(outer))
}

/// Warns if an enclosing run holds the lock exclusively.
pub(crate) async fn warn_if_held(client: &Client, name: &LockName) {
    if let Ok(Some(outer)) = find(client, name).await
        && outer.entry.share == LockMode::EXCLUSIVE
    {
        tracing::warn!(
            target: "leasehold::lock",
            "{}, so it stays busy until this program has ended; use a job, which reuses that lease, or another name",
            outer.describe()
        );
    }
}

impl OuterLease {
    pub(crate) fn describe(&self) -> String {
        let (name, holder, token) = (&self.name, self.entry.owner.id(), self.token);
        format!("{name} is held by the leasehold run that started this program ({holder}, token {token})")
    }

    /// Returns the key of the slot whose marker the run writes, if it has one.
    pub(crate) fn slot(&self) -> Option<String> {
        slots().remove(&self.token.get())
    }

    /// Builds the error for a lease that cannot be reused.
    pub(crate) fn refuse(&self, why: &str) -> Error {
        ConfigError::new(format!("{}, and its lease cannot be reused: {why}", self.describe()))
            .code(Code::NESTED)
            .help("use a different name for the inner job, or start the program without leasehold run")
            .into()
    }

    /// Returns a handle to the lease that never releases it.
    pub(crate) async fn borrow(&self, client: &Leasehold) -> Result<Lease> {
        if !self.is_verified {
            return Err(self.refuse("this program has not inherited its environment variables"));
        }
        if self.entry.share != LockMode::EXCLUSIVE {
            return Err(self.refuse("it is not exclusive"));
        }
        let ticket =
            LeaseTicket::of(&self.name, &self.entry).ok_or_else(|| self.refuse("it has no token"))?;
        let mut lease = client.resume(ticket).await?;
        lease.keeps_on_drop = true;
        Ok(lease)
    }
}
