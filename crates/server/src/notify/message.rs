//! The body of a notification.

use leasehold::Leasehold;
use leasehold::jobs::list::JobStatus;
use leasehold_query::jobs::JobOutput;
use leasehold_query::json::{V1, Version};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde::Serialize;

use super::rules::Event;

/// The characters with which chat services mark mentions and links.
const MARKUP: &AsciiSet = &CONTROLS.add(b'<').add(b'>').add(b'&').add(b'@').add(b'[');

#[derive(Debug, Serialize)]
pub(super) struct Message {
    v: Version,
    pub(super) id: String,
    event: Event,
    /// One line for people.
    pub(super) text: String,
    namespace: String,
    job: JobOutput,
}

impl Message {
    pub(super) fn new(client: &Leasehold, id: String, event: Event, job: &JobStatus) -> Self {
        let namespace = client.namespace().to_owned();
        let name =
            if namespace.is_empty() { job.name.to_string() } else { format!("{namespace}:{}", job.name) };
        let what = match event {
            Event::Failed => "has failed",
            Event::Overdue => "is overdue",
            Event::Recovered => "has recovered",
        };
        let text = format!("job {} {what}", utf8_percent_encode(&name, MARKUP));
        Self { v: V1, id, event, text, namespace, job: JobOutput::new(job, client.store()) }
    }
}
