//! The settings that all SQL stores have in common.

use std::time::Duration;

use leasehold_core::{StoreUrl, UrlError};

/// The default request timeout. It allows for a stalled client that holds the row lock, which the server
/// disconnects after a second, and for other clients queued for that row.
pub const TIMEOUT: Duration = Duration::from_secs(4);

/// Returns whether a store URL has `layout=shedlock`, which shares ShedLock's table.
///
/// # Errors
///
/// Returns an error if the URL names any other layout.
pub fn shares_shedlock(url: &StoreUrl) -> Result<bool, UrlError> {
    match url.options.get("layout").map(String::as_str) {
        None => Ok(false),
        Some("shedlock") => Ok(true),
        Some(other) => {
            let help = "write layout=shedlock to share locks with ShedLock, or leave it out";
            Err(UrlError::new(format!("invalid layout={other:?}"), help))
        }
    }
}
