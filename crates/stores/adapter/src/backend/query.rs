//! Listing documents.

use leasehold_core::ServerTime;
use tokio::sync::mpsc::Sender;

use super::{Kind, Read};

/// Selects documents. A backend needs only the kind and the position; the rest saves work.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Query {
    /// Their kind.
    pub kind: Kind,
    /// The [`next`](Page::next) of the previous page, possibly from another client and days old. One that is no longer
    /// valid selects the first page.
    pub from: Option<String>,
    /// The start of their names.
    pub prefix: String,
    /// Whether only [active](super::Write::is_active) documents are wanted.
    pub only_active: bool,
    /// If set, documents that were last written before this time are not wanted. It may rise from page to page.
    pub written_since: Option<ServerTime>,
    /// Whether the documents that were written last should come first, so that the listing can end early.
    pub newest_first: bool,
    /// A backend that ignores `written_since` may keep this, and send the name of each document of this kind that changes
    /// after this first page. It must drop it as soon as it may miss one. The adapter then need not list them all again.
    pub changes: Option<Sender<String>>,
}

impl Query {
    pub(crate) fn of(kind: Kind, from: Option<String>) -> Self {
        Self {
            kind,
            from,
            prefix: String::new(),
            only_active: false,
            written_since: None,
            newest_first: false,
            changes: None,
        }
    }
}

/// At most a few hundred documents.
#[derive(Debug, Clone)]
pub struct Page<V> {
    /// The name of each, and its contents.
    pub documents: Vec<(String, Read<V>)>,
    /// The position of the next page, or `None` after the last.
    pub next: Option<String>,
}
