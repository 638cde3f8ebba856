//! The error of a backend.

use leasehold_core::{Code, StoreErrorKind};

leasehold_core::store_support::define_failure! {
    /// The failure of one request. The adapter adds the operation, the lock and the store's name.
    ///
    /// A write that may have been executed must be marked [`unknown`](Self::unknown).
    pub struct Failure {}
}

/// The result of a backend's request.
pub type Result<T, E = Failure> = std::result::Result<T, E>;

impl Failure {
    /// Creates the error for data that another program has put in the place of Leasehold's.
    #[must_use]
    pub fn foreign(message: impl Into<String>) -> Self {
        Self::new(StoreErrorKind::Protocol, message)
            .code(Code::FOREIGN)
            .help("remove it if no program needs it, or use another lock name")
    }

    pub(crate) fn too_large(what: &str, size: usize, limit: usize) -> Self {
        Self::new(
            StoreErrorKind::Full,
            format!("{what} would take {size} bytes, and this store allows {limit}"),
        )
    }
}
