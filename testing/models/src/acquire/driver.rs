//! The model's driver: it does what the machine asks, and decides nothing itself.

use leasehold::bindings::claim_machine::{Input, Machine, Step, is_full};
use leasehold_core::{BootTime, ClaimKind, Op, StoreError, StoreErrorKind, valid_until};

use super::Fault;
use super::config::{Acquire, Caller, Mutant, TIMING, TTL};
use super::world::{Activity, Client, Operation, Progress, Request, World};

/// Acts for one client. A method returns `None` if it does not apply to what the client is doing.
pub(super) struct Driver<'a> {
    world: &'a mut World,
    index: usize,
    caller: Caller,
    mutant: Option<Mutant>,
    now: BootTime,
}

impl<'a> Driver<'a> {
    pub(super) fn new(model: &Acquire, world: &'a mut World, number: u8) -> Self {
        let index = usize::from(number);
        let now = world.now().boot;
        // The machine's jitter uses this thread's generator, and a transition must be repeatable.
        fastrand::seed(world.time.into());
        Self { world, index, caller: model.callers[index], mutant: model.mutant, now }
    }

    pub(super) fn start(&mut self) {
        let mut machine = Machine::new(self.caller.policy(self.now));
        self.client().has_started_over = false;
        if self.caller == Caller::TimedWait {
            machine.sent_fresh(self.now, TIMING.timeout);
            let step = Step::Send { persist: false, kind: ClaimKind::Ordinary, timeout: TIMING.timeout };
            self.execute(machine, step, &Input::Time);
        } else {
            self.run(machine, Input::Time);
        }
    }

    pub(super) fn receive(&mut self) -> Option<()> {
        let response = self.client().response.take()?;
        self.advance(Input::clone(&response))
    }

    pub(super) fn advance(&mut self, input: Input) -> Option<()> {
        let machine = self.end_step()?;
        self.run(machine, input);
        Some(())
    }

    pub(super) fn release(&mut self) {
        self.client().activity = Activity::Idle;
        self.change_id(true);
    }

    pub(super) fn interrupt(&mut self, fault: Fault) -> Option<()> {
        self.client().faults -= 1;
        let mut machine = self.end_step()?;
        let error = StoreError::new(StoreErrorKind::Unavailable, Op::Claim, "model");
        match fault {
            Fault::Reject(index) => {
                self.world.requests.remove(index);
                self.run(machine, Input::Failed(error.into()));
            }
            Fault::Disconnect if self.mutant == Some(Mutant::DisconnectAsRejection) => {
                self.run(machine, Input::Failed(error.into()));
            }
            Fault::Disconnect => self.run(machine, Input::Failed(error.unknown().into())),
            Fault::Cancel => self.give_up(&machine),
            Fault::PassOn => {
                machine.pass_to(self.caller.policy(self.now), self.now);
                self.run(machine, Input::Time);
            }
        }
        Some(())
    }

    fn client(&mut self) -> &mut Client {
        &mut self.world.clients[self.index]
    }

    /// Stops waiting for the current step, and takes the machine. A request stays in flight.
    fn end_step(&mut self) -> Option<Machine> {
        let id = self.client().id;
        for request in self.world.requests.iter_mut().filter(|request| request.id == id) {
            request.is_awaited = false;
        }
        self.client().response = None;
        match std::mem::replace(&mut self.client().activity, Activity::Idle) {
            Activity::Acquiring(progress) => Some(progress.machine.clone()),
            Activity::Idle | Activity::Holding { .. } => None,
        }
    }

    fn run(&mut self, mut machine: Machine, input: Input) {
        let step = machine.advance(input.clone(), self.now, &TIMING);
        self.execute(machine, step, &input);
    }

    /// Starts the step with which the machine has responded to `input`.
    fn execute(&mut self, machine: Machine, step: Step, input: &Input) {
        self.client().activity =
            Activity::Acquiring(Progress { machine: machine.clone(), step: step.clone() }.into());
        match step {
            Step::Send { kind, .. } => self.send(Operation::Claim(kind.into())),
            Step::Confirm { .. } => self.send(Operation::Renew),
            Step::Inspect { .. } => self.send(Operation::Inspect),
            Step::Wait { .. } => {}
            Step::BackOff { .. } => {
                self.world.coverage.retried_holderless |= matches!(input, Input::Inspected(_))
            }
            Step::NewId { withdraw } => {
                self.change_id(withdraw);
                self.client().has_started_over = true;
                self.run(machine, Input::Time);
            }
            Step::Deliver { sent, .. } => self.deliver(sent, input),
            Step::Fail(_) => self.give_up(&machine),
        }
    }

    fn deliver(&mut self, sent: BootTime, input: &Input) {
        let ttl = match input {
            Input::Granted { ttl, .. } | Input::Renewed { ttl } => *ttl,
            _ => std::time::Duration::ZERO,
        };
        let start = if self.mutant == Some(Mutant::ValidityFromDelivery) { self.now } else { sent };
        let valid_until = valid_until(start, ttl);
        self.world.delivered_short |= !is_full(ttl, TTL) || valid_until <= self.now;
        self.world.coverage.confirmed |= matches!(input, Input::Renewed { .. });
        self.world.coverage.started_over |= self.client().has_started_over;
        self.client().activity = Activity::Holding { valid_until };
    }

    fn give_up(&mut self, machine: &Machine) {
        self.client().activity = Activity::Idle;
        self.change_id(machine.must_withdraw() && self.mutant != Some(Mutant::NoWithdrawal));
    }

    fn change_id(&mut self, withdraw: bool) {
        if withdraw {
            self.send(Operation::Release);
        }
        self.client().id.1 += 1;
    }

    fn send(&mut self, operation: Operation) {
        let request =
            Request { id: self.client().id, is_awaited: operation != Operation::Release, operation };
        self.world.requests.push(request);
    }
}
