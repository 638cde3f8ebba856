//! Ctrl-Z and `fg`: the command and this process stop together, and the guard renews the lease meanwhile.

use std::cell::RefCell;
use std::rc::Rc;

use leasehold::{Leasehold, LostReason};

use crate::context::leases::Leases;
use crate::output::format::rough;
use crate::process::child::Child;
use crate::process::deadlines::StopDeadlines;
use crate::process::guard::{Carry, Order};
use crate::process::supervisor::{State, Watch, deadline};

/// The run's current leases. They are replaced by new objects after Ctrl-Z and `fg`.
#[derive(Debug)]
pub(crate) struct Held(RefCell<Option<Rc<Leases>>>);

impl Held {
    /// `lease` is `None` for a command that runs without a lock.
    pub(crate) fn new(lease: Option<Leases>) -> Self {
        Self(RefCell::new(lease.map(Rc::new)))
    }

    /// Returns the current leases.
    pub(crate) fn now(&self) -> Option<Rc<Leases>> {
        self.0.borrow().clone()
    }

    fn put(&self, lease: Leases) {
        self.0.replace(Some(Rc::new(lease)));
    }

    /// Removes and returns the leases, unless they are in use.
    pub(crate) fn take(&self) -> Option<Leases> {
        match Rc::try_unwrap(self.0.take()?) {
            Ok(lease) => Some(lease),
            Err(used) => {
                self.0.replace(Some(used));
                None
            }
        }
    }
}

/// What is needed to hand a lease to another process and to resume it afterwards.
pub(crate) struct Elsewhere<'a> {
    pub(crate) client: &'a Leasehold,
    pub(crate) store: Option<String>,
    pub(crate) config: Option<String>,
}

impl Elsewhere<'_> {
    /// Returns what the guard needs to take over these leases, or `None` if one of them is lost.
    pub(crate) async fn carry(&self, name: &str, lease: &Leases) -> Option<Carry> {
        let ticket = lease.ticket().await.ok()?;
        Some(Carry { store: self.store.clone(), config: self.config.clone(), name: name.to_owned(), ticket })
    }
}

impl Watch<'_> {
    /// Handles a stop of the command, such as Ctrl-Z. This process stops too, or the shell would wait
    /// forever. The guard renews the lease meanwhile. If it cannot, the lease may expire before the job is
    /// continued.
    pub(crate) async fn stopped(&mut self, child: &mut Child, state: &mut State) {
        if !child.stops_the_job() {
            return;
        }
        let ticket = self.hand_over(child).await;
        let name = self.name;
        match (self.lease.now(), &ticket) {
            (_, Some(_)) => self.talk.tell(format_args!("still holding {name} while stopped")),
            (Some(lease), None) => self.talk.tell(format_args!(
                "{name} stopped; its lease expires in {} unless continued (fg)",
                rough(lease.remaining())
            )),
            (None, None) => self.talk.tell(format_args!("{name} stopped")),
        }
        child.stop_together();
        if let Some(ticket) = ticket
            && !self.take_back(ticket, child).await
        {
            return self.gone(LostReason::Expired, child, state);
        }
        match self.lease.now().map(|lease| lease.check()) {
            Some(Err(lost)) => self.gone(lost.reason, child, state),
            Some(Ok(_)) | None => child.go_on(),
        }
    }

    async fn hand_over(&mut self, child: &mut Child) -> Option<String> {
        let carry = self.elsewhere.as_ref()?.carry(self.name, &*self.lease.now()?).await?;
        let ticket = carry.ticket.clone();
        if !child.carry(&Order::Carry(carry)).await {
            // The guard may still have taken the lease after the timeout, so tell it to stop renewing.
            return child.carry(&Order::Back).await.then_some(()).and(None);
        }
        let Some(lease) = self.lease.take() else {
            // A renewal request from the command is using the lease, so keep it in this process.
            child.carry(&Order::Back).await;
            return None;
        };
        lease.keep();
        Some(ticket)
    }

    /// Takes the lease back from the guard.
    async fn take_back(&mut self, ticket: String, child: &mut Child) -> bool {
        let Some(Elsewhere { client, .. }) = &self.elsewhere else { return false };
        child.carry(&Order::Back).await;
        let Ok(lease) = Leases::resume(client, &ticket).await else { return false };
        let table = StopDeadlines::new(self.clock.now(), lease.remaining(), self.grace);
        if let Some(deadline) = deadline(table, self.on_lost) {
            child.beat(deadline);
        }
        self.table = Some(table);
        self.lease.put(lease);
        true
    }
}
