//! Ctrl-Z and `fg`: the command and this process stop together, and the guard renews the lease meanwhile.

use std::cell::RefCell;
use std::rc::Rc;

use leasehold::{Leasehold, LostReason};
use leasehold_query::format::humanize;

use crate::context::global::Global;
use crate::context::leases::Leases;
use crate::process::child::Child;
use crate::process::deadlines::StopDeadlines;
use crate::process::guard::{GuardRequest, LeaseTransfer};
use crate::process::supervisor::{State, Supervisor, deadline};

/// The run's current leases. They are replaced by new objects after Ctrl-Z and `fg`.
#[derive(Debug)]
pub(crate) struct LeaseCell(RefCell<Option<Rc<Leases>>>);

impl LeaseCell {
    /// `lease` is `None` for a command that runs without a lock.
    pub(crate) fn new(lease: Option<Leases>) -> Self {
        Self(RefCell::new(lease.map(Rc::new)))
    }

    /// Returns the current leases.
    pub(crate) fn get(&self) -> Option<Rc<Leases>> {
        self.0.borrow().clone()
    }

    fn set(&self, lease: Leases) {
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
pub(crate) struct TransferContext<'a> {
    pub(crate) client: &'a Leasehold,
    pub(crate) store: Option<String>,
    pub(crate) config: Option<String>,
}

impl<'a> TransferContext<'a> {
    pub(crate) fn new(client: &'a Leasehold, global: &Global) -> Self {
        let config = global.config.as_ref().and_then(|path| path.to_str().map(str::to_owned));
        Self { client, store: global.store.clone(), config }
    }

    /// Returns what the guard needs to take over these leases, or `None` if one of them is lost.
    pub(crate) async fn transfer(&self, name: &str, lease: &Leases) -> Option<LeaseTransfer> {
        Some(self.with_ticket(name, lease.ticket().await.ok()?))
    }

    /// Returns what the guard needs to open the store and use `ticket`.
    pub(crate) fn with_ticket(&self, name: &str, ticket: String) -> LeaseTransfer {
        LeaseTransfer {
            store: self.store.clone(),
            config: self.config.clone(),
            namespace: self.client.namespace().to_owned(),
            name: name.to_owned(),
            ticket,
        }
    }
}

impl Supervisor<'_> {
    /// Handles a stop of the command, such as Ctrl-Z. This process stops too, or the shell would wait
    /// forever. The guard renews the lease meanwhile. If it cannot, the lease may expire before the job is
    /// continued.
    pub(crate) async fn on_stopped(&mut self, child: &mut Child, state: &mut State) {
        if !child.stops_the_job() {
            return;
        }
        let ticket = self.hand_over(child).await;
        let name = self.name;
        match (self.lease.get(), &ticket) {
            (_, Some(_)) => self.printer.info(format_args!("still holding {name} while stopped")),
            (Some(lease), None) => self.printer.info(format_args!(
                "{name} stopped; its lease expires in {} unless continued (fg)",
                humanize(lease.remaining())
            )),
            (None, None) => self.printer.info(format_args!("{name} stopped")),
        }
        child.stop_together();
        if let Some(ticket) = ticket
            && !self.take_back(ticket, child).await
        {
            self.on_lease_lost(LostReason::Expired, child, state);
            return;
        }
        match self.lease.get().map(|lease| lease.check()) {
            Some(Err(lost)) => self.on_lease_lost(lost.reason, child, state),
            Some(Ok(_)) | None => child.resume(),
        }
    }

    async fn hand_over(&mut self, child: &mut Child) -> Option<String> {
        let transfer = self.transfer_context.as_ref()?.transfer(self.name, &*self.lease.get()?).await?;
        let ticket = transfer.ticket.clone();
        if !child.transfer_lease(&GuardRequest::TakeLease(transfer)).await {
            // The guard may still have taken the lease after the timeout, so tell it to stop renewing.
            return child.transfer_lease(&GuardRequest::ReturnLease).await.then_some(()).and(None);
        }
        let Some(lease) = self.lease.take() else {
            // A renewal request from the command is using the lease, so keep it in this process.
            child.transfer_lease(&GuardRequest::ReturnLease).await;
            return None;
        };
        lease.keep();
        Some(ticket)
    }

    /// Takes the lease back from the guard.
    async fn take_back(&mut self, ticket: String, child: &mut Child) -> bool {
        let Some(TransferContext { client, .. }) = &self.transfer_context else { return false };
        child.transfer_lease(&GuardRequest::ReturnLease).await;
        let Ok(lease) = Leases::resume(client, &ticket).await else { return false };
        let deadlines = StopDeadlines::new(self.clock.now(), lease.remaining(), self.grace);
        if let Some(deadline) = deadline(deadlines, self.on_lost) {
            child.heartbeat(deadline);
        }
        self.deadlines = Some(deadlines);
        self.lease.set(lease);
        true
    }
}
