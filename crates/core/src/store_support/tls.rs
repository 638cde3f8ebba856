//! The TLS options of a store URL.

use crate::UrlError;

/// Pairs the contents of the `cert=` and `key=` files. Fails if only one is given.
pub fn client_identity<T>(cert: Option<T>, key: Option<T>) -> Result<Option<(T, T)>, UrlError> {
    if cert.is_some() != key.is_some() {
        return Err(UrlError::new("cert= and key= must be used together", "set both options, or neither"));
    }
    Ok(cert.zip(key))
}
