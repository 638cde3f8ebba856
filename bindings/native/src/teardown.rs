//! The end of a worker, whose code can no longer end what it has begun.

use crate::worker::Worker;
use crate::{call, client, db, election, job, kept, lease, log, lookup, password, schedule, scope};

/// Cancels the worker's calls and stops its schedules. Its leases end with their TTL or with the process, because
/// requests that it has sent under them may still be on their way.
pub fn end_worker(worker: &Worker) {
    log::end_worker(worker);
    call::end_worker(worker);
    schedule::end_worker(worker);
    kept::end_worker(worker);
    db::end_worker(worker);
    lookup::end_worker(worker);
    job::end_worker(worker);
    lease::end_worker(worker);
    election::end_worker(worker);
    scope::end_worker(worker);
    password::end_worker(worker);
    client::end_worker(worker);
}
