//! The library's parsers, for a binding that checks its arguments before any request.

use leasehold::bindings::idempotent;
use leasehold::bindings::job::name_weekdays;
use leasehold::config::parse_duration;
use leasehold::{Result, StoreUrl};

use crate::message::{Reply, Request};
use crate::worker::Handle;

/// Replies with the duration that a text such as `30s` stands for.
pub fn duration(_: Handle, mut request: Request<'_>) -> Result<Reply> {
    Ok(Reply::done().duration(Some(parse_duration(&request.text())?)))
}

/// Replies whether the text of the option `remember` stands for "forever".
pub fn is_forever(_: Handle, mut request: Request<'_>) -> Result<Reply> {
    Ok(Reply::done().flag(idempotent::is_forever(&request.text())))
}

/// Replies with a period whose numbered weekdays are written by name. Any other text comes back as it is.
pub fn named_weekdays(_: Handle, mut request: Request<'_>) -> Result<Reply> {
    let period = request.text();
    Ok(Reply::done().text(&name_weekdays(&period).unwrap_or(period)))
}

/// Fails if a text is not the URL of a store.
pub fn url(_: Handle, mut request: Request<'_>) -> Result<Reply> {
    request.text().parse::<StoreUrl>()?;
    Ok(Reply::done())
}
