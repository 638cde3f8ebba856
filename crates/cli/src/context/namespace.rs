//! Tells a user whose command has the wrong namespace.

use leasehold::jobs::namespaces;
use leasehold::{Code, Leasehold};
use leasehold_query::format::{self, sanitize};

use crate::context::connect::{self, NOTHING_DONE};
use crate::output::error::Failure;

/// Fails if the name is that of a job in another namespace.
pub(crate) async fn refuse_foreign(client: &Leasehold, name: &str) -> Result<(), Failure> {
    let found = namespaces::find(client, name).await;
    let Some(job) = found.map_err(|error| connect::failure(&error, NOTHING_DONE, false))? else {
        return Ok(());
    };
    let words = [job.name.as_str(), "--namespace", job.namespace.as_str()];
    let words = format::command_line(words.map(std::ffi::OsStr::new));
    Err(Failure::usage(Code::VALUE, sanitize(&job.to_string()))
        .row("effect", NOTHING_DONE)
        .hint(sanitize(&format!("name it as: {words}"))))
}

/// Says where a command has looked: `redis://redis-1, in the namespace app`.
pub(crate) fn place(store: &str, namespace: &str) -> String {
    if namespace.is_empty() {
        format!("{store}, without a namespace")
    } else {
        format!("{store}, in the namespace {namespace}")
    }
}
