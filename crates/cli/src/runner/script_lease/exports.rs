//! The environment variables that carry a lease from `acquire --print sh` to later commands.
//!
//! `LEASE_NAME` and its companions describe the newest lease. When another `acquire` or a `run` replaces them, the
//! lease they described moves to `LEASE_OUTER`, so that it is still found.

use leasehold::config::{Config, Origin, StoreChoice};
use leasehold::shell::single_quoted;
use leasehold::{LockName, Scheme, Token};
use serde_json::{Value, json};

use crate::context::global::Global;
use crate::context::settings;
use crate::output::error::Failure;
use crate::runner::nested;

const STORE: &str = "LEASE_STORE";
const NAMESPACE: &str = "LEASE_NAMESPACE";
const OUTER: &str = "LEASE_OUTER";
/// A script that acquires in a loop must not grow its environment without bound.
const MAX_OUTER: usize = 16;

/// A lease that `acquire` took, as the environment describes it. Only the store knows whether it still holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Exported {
    pub(crate) name: String,
    pub(crate) token: Token,
    /// The owner id.
    pub(crate) holder: String,
    /// A URL without a password.
    store: Option<String>,
    namespace: Option<String>,
}

impl Exported {
    pub(crate) fn new(
        name: &LockName,
        token: Token,
        holder: &str,
        store: &StoreChoice,
        namespace: &str,
    ) -> Self {
        Self {
            name: name.to_string(),
            token,
            holder: holder.to_owned(),
            store: Some(public_url(store)),
            namespace: Some(namespace.to_owned()),
        }
    }

    /// The lease's store, if that is not `store`.
    pub(crate) fn other_store(&self, store: &StoreChoice) -> Option<&str> {
        self.store.as_deref().filter(|own| *own != public_url(store))
    }

    /// Returns the leases that this process has inherited, oldest first.
    pub(crate) fn inherited() -> Vec<Self> {
        let outer: Vec<Value> =
            variable(OUTER).and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default();
        outer.iter().filter_map(Self::from_json).chain(Self::newest()).collect()
    }

    fn newest() -> Option<Self> {
        let store = variable(STORE);
        // A `run` removes LEASE_STORE and always sets LEASE_TTL_MS. Only its descendants may share its lease.
        if store.is_none() && variable("LEASE_TTL_MS").is_some() {
            return None;
        }
        Some(Self {
            name: variable("LEASE_NAME")?,
            token: Token::new(variable("LEASE_TOKEN")?.parse().ok()?)?,
            holder: variable("LEASE_HOLDER").unwrap_or_default(),
            store,
            // Empty means no namespace, whatever is configured.
            namespace: std::env::var(NAMESPACE).ok(),
        })
    }

    fn from_json(value: &Value) -> Option<Self> {
        let text = |key: &str| value[key].as_str().map(str::to_owned);
        Some(Self {
            name: text("name")?,
            token: Token::new(value["token"].as_u64()?)?,
            holder: text("holder")?,
            store: text("store"),
            namespace: text("namespace"),
        })
    }

    fn to_json(&self) -> Value {
        let Self { name, token, holder, store, namespace } = self;
        json!({"name": name, "token": token.get(), "holder": holder, "store": store, "namespace": namespace})
    }

    /// Returns the line that `acquire --print sh` prints.
    pub(crate) fn shell_line(&self) -> String {
        let Self { name, token, holder, store, namespace } = self;
        let mut line = format!(
            "export LEASE_NAME={} LEASE_TOKEN={token} LEASE_HOLDER={}",
            single_quoted(name),
            single_quoted(holder)
        );
        let mut earlier = Self::inherited();
        earlier.retain(|other| (&other.name, &other.store, &other.namespace) != (name, store, namespace));
        for (variable, value) in [(STORE, store), (NAMESPACE, namespace), (OUTER, &outer(&earlier))] {
            if let Some(value) = value {
                line.push_str(&format!(" {variable}={}", single_quoted(value)));
            }
        }
        line
    }
}

/// The changes that a `run` makes to its command's environment as it replaces `LEASE_NAME`. `None` removes.
pub(crate) fn for_command() -> [(&'static str, Option<String>); 3] {
    [(STORE, None), (NAMESPACE, None), (OUTER, outer(&Exported::inherited()))]
}

/// Whether `LEASE_NAME` was set by `acquire` rather than by `run`.
pub(super) fn is_from_acquire() -> bool {
    variable(STORE).is_some()
}

/// Finds the configuration and store of a lease. Flags override the exported variables, which override the
/// rest.
pub(super) fn locate(
    name: &LockName,
    token: Token,
    global: &Global,
) -> Result<(Config, StoreChoice), Failure> {
    let inherited = Exported::inherited();
    let exported = inherited.into_iter().rfind(|lease| lease.name == name.as_str() && lease.token == token);
    let (url, namespace) = exported.map_or((None, None), |lease| (lease.store, lease.namespace));
    let global = Global { namespace: global.namespace.clone().or(namespace), ..global.clone() };
    let config = settings::config(&global)?;
    let configured = config.store(Some(name.as_str()));
    let Some(url) = url.filter(|_| global.store.is_none()) else { return Ok((config, configured?)) };
    let mut exported = settings::config(&Global { store: Some(url.clone()), ..global })?.store(None)?;
    exported.origin = Origin::Env(STORE);
    // The export has no password, so a configured entry for the same store is better.
    let known: Vec<_> = configured.into_iter().chain(config.named_stores()).collect();
    let identity = nested::store_identity(&exported);
    let same = known.iter().find(|choice| public_url(choice) == url);
    let same = same.or_else(|| known.iter().find(|choice| nested::store_identity(choice) == identity));
    let choice = same.cloned().unwrap_or(exported);
    Ok((config, choice))
}

/// The store's URL without its password, valid in any working directory.
fn public_url(store: &StoreChoice) -> String {
    let mut url = store.url.clone();
    if matches!(url.scheme, Scheme::Sqlite | Scheme::RedisUnix)
        && let Ok(path) = std::path::absolute(&url.path)
        && let Some(path) = path.to_str()
    {
        url.path = path.to_owned();
    }
    url.without_secrets()
}

fn outer(leases: &[Exported]) -> Option<String> {
    let newest = &leases[leases.len().saturating_sub(MAX_OUTER)..];
    (!newest.is_empty()).then(|| newest.iter().map(Exported::to_json).collect::<Value>().to_string())
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}
