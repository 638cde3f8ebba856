//! Finds the I/O or TLS error inside an error of the client library.

use std::error::Error as StdError;
use std::io;
use std::sync::Arc;

use redis::RedisError;

/// Returns the TLS error that made a connection fail, if one did.
pub(crate) fn tls_cause(error: &RedisError) -> Option<&rustls::Error> {
    cause(error)?.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref()
}

/// Returns the error that the client library wrapped. It is behind an `Arc`, which the `source` chain does
/// not expose.
pub(crate) fn cause(error: &RedisError) -> Option<&(dyn StdError + Send + Sync + 'static)> {
    error.source()?.downcast_ref::<Arc<dyn StdError + Send + Sync>>().map(Arc::as_ref)
}
