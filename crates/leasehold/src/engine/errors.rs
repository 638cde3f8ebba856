//! The errors of a client that has closed or failed.

use leasehold_core::{ConfigError, Error, LockName, Op, StoreError, StoreErrorKind};

/// Returns the error for a request that got no reply because the engine has shut down.
pub(crate) fn client_closed() -> Error {
    ConfigError::new("the client was closed").help("keep it open while leases are held").into()
}

/// Returns the error for a call to the store that panicked.
pub(crate) fn call_panicked(op: Op, name: Option<&LockName>, store: &str) -> Error {
    let error =
        StoreError::new(StoreErrorKind::Unexpected, op, store).with_message("the call panicked").unknown();
    name.map_or(error.clone(), |name| error.about(name)).into()
}

/// Returns the error for a client that has stopped after a panic.
pub(crate) fn stopped(store: &str) -> Error {
    StoreError::new(StoreErrorKind::Unexpected, Op::Claim, store)
        .with_message("the client has stopped, because one of its tasks panicked")
        .help("connect again; the panic message names the cause")
        .into()
}

/// Returns whether repeating the request cannot help.
pub(crate) fn is_permanent(error: &Error) -> bool {
    !error.is_retryable() && !error.outcome_unknown()
}
