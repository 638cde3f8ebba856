//! The variables that an enclosing `leasehold run` passes to its command.

use std::collections::BTreeMap;

use leasehold_core::{LockName, Token};
use serde_json::Value;

use super::Variables;

/// The variable that lists the enclosing runs, as `v1;TOKEN@SOCKET;..`.
pub const CHAIN_VARIABLE: &str = "LEASE_CHAIN";
/// The variable that has the slot of each enclosing run that has one, as a JSON object by token.
pub(crate) const SLOTS_VARIABLE: &str = "LEASE_SLOTS";
/// The variable that describes the period and the attempt of each of those runs, in the same way.
pub(crate) const WORK_VARIABLE: &str = "LEASE_WORK";

/// What a caller's variables say about the runs around it. `sudo` and `env -i` remove them.
#[derive(Debug)]
pub(crate) struct Enclosing {
    pub(crate) chain: Option<String>,
    /// The holder of the innermost run or script.
    pub(crate) holder: Option<String>,
    /// Its token.
    pub(crate) token: Option<String>,
    pub(crate) slots: BTreeMap<u64, Value>,
    pub(crate) work: BTreeMap<u64, Value>,
    /// The locks of the innermost run, without their namespace.
    names: Vec<String>,
}

impl Enclosing {
    pub(crate) fn read(variables: &Variables) -> Self {
        let text = |name| variables.get(name)?.into_string().ok();
        let by_token =
            |name| text(name).and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default();
        let chain = text(CHAIN_VARIABLE);
        let names = text("LEASE_NAME").filter(|_| chain.is_some());
        Self {
            chain,
            holder: text("LEASE_HOLDER"),
            token: text("LEASE_TOKEN"),
            slots: by_token(SLOTS_VARIABLE),
            work: by_token(WORK_VARIABLE),
            names: names.iter().flat_map(|names| names.split(',')).map(str::to_owned).collect(),
        }
    }

    /// Returns whether one of the runs has this token.
    pub(crate) fn has_run(&self, token: Token) -> bool {
        self.chain.as_ref().is_some_and(|chain| chain.contains(&format!(";{token}@")))
    }

    /// Returns the slot of a run, if one has a period or key.
    pub(crate) fn any_slot(&self) -> Option<&str> {
        self.slots.values().find_map(Value::as_str)
    }

    /// Returns whether the innermost run has a lock of this name, in some store and namespace.
    pub(crate) fn may_hold(&self, name: &LockName) -> bool {
        self.names.iter().any(|outer| name.as_str().ends_with(outer))
    }
}

/// Returns the value of [`SLOTS_VARIABLE`] or [`WORK_VARIABLE`] for the command of a run, with that run's own entry.
pub(crate) fn extended(mut entries: BTreeMap<u64, Value>, own: Option<(Token, Value)>) -> Option<String> {
    entries.extend(own.map(|(token, value)| (token.get(), value)));
    serde_json::to_string(&entries).ok().filter(|_| !entries.is_empty())
}
