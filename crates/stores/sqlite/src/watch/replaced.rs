//! Detects that the database's files were deleted or replaced, which lets another process take a held lock.

use std::sync::Mutex;
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;

use crate::conn::file::Files;
use crate::schema::time::HostTime;
use crate::state::worker::Worker;

/// Polling costs three `lstat` calls. An inotify instance would take one of the user's 128 for every client.
const INTERVAL: Duration = Duration::from_millis(400);

/// The last seen identities of the database's files.
#[derive(Debug)]
pub(crate) struct FileWatch(Mutex<Option<Files>>);

impl FileWatch {
    pub(crate) fn new(opened: Option<Files>) -> Self {
        Self(Mutex::new(opened))
    }

    /// Waits until the files at the database's path change identity.
    pub(crate) async fn changed(&self, worker: &Worker, time: &HostTime) {
        loop {
            time.sleep_until(time.now().after(INTERVAL)).await;
            // Stat on the worker thread, so a hung file system cannot block the caller's thread.
            let Ok(now) = worker.files().await else { return std::future::pending().await };
            if std::mem::replace(&mut *self.0.lock().ignore_poison(), now) != now {
                return;
            }
        }
    }
}
