//! The released names of renamed methods. They are not deprecated, because users build with `-D warnings`.

use crate::{
    BootTime, Check, ClaimId, Clock, Error, Notification, Queue, Readiness, StoreError, Tombstones,
    WaiterRegistry, WaiterTag, Watch,
};

impl StoreError {
    #[doc(hidden)]
    #[must_use]
    pub fn saying(self, message: impl Into<String>) -> Self {
        self.with_message(message)
    }
}

impl Tombstones {
    #[doc(hidden)]
    pub fn bury(&mut self, id: ClaimId, until: BootTime) {
        self.insert(id, until);
    }
}

impl Queue {
    #[doc(hidden)]
    #[must_use]
    pub fn rule(&self, now: BootTime, watch: Watch) -> Readiness {
        self.readiness(now, watch)
    }
}

impl WaiterRegistry {
    #[doc(hidden)]
    pub fn tell(&self, tag: WaiterTag, notification: Notification) {
        self.notify(tag, notification);
    }

    #[doc(hidden)]
    pub fn tell_all(&self) {
        self.notify_all();
    }
}

impl Check {
    #[doc(hidden)]
    #[must_use]
    pub fn untold(name: &'static str, error: &Error) -> Self {
        Self::inconclusive(name, error)
    }
}

impl Clock {
    #[doc(hidden)]
    #[must_use]
    pub fn is_the_machines(&self) -> bool {
        self.is_system()
    }
}
