//! A simulated host: the tasks of one process, which can be frozen or killed at any await point.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::task::LocalSet;
use tokio::time::{Sleep, sleep};

/// The host stalls briefly on one in this many polls, to simulate preemption.
const STALL_ONE_IN: u32 = 400;

/// A handle that freezes, resumes or kills a host.
#[derive(Debug, Clone, Default)]
pub struct HostHandle(Rc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    phase: Cell<Phase>,
    waker: RefCell<Option<Waker>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Phase {
    #[default]
    Running,
    Frozen,
    Dead,
}

impl HostHandle {
    /// Freezes or resumes all of the host's tasks. Its clock keeps running.
    pub fn freeze(&self, frozen: bool) {
        self.set_phase(if frozen { Phase::Frozen } else { Phase::Running });
    }

    /// Kills all of the host's tasks without a graceful shutdown.
    pub fn kill(&self) {
        self.set_phase(Phase::Dead);
    }

    /// Returns whether the host was killed.
    #[must_use]
    pub fn is_dead(&self) -> bool {
        self.0.phase.get() == Phase::Dead
    }

    fn set_phase(&self, phase: Phase) {
        if self.is_dead() {
            return;
        }
        self.0.phase.set(phase);
        if let Some(waker) = self.0.waker.take() {
            waker.wake();
        }
    }
}

/// A future that runs a host's tasks until the host is killed.
#[derive(Debug)]
pub struct Host {
    tasks: LocalSet,
    handle: HostHandle,
    /// The current stall, if any.
    pause: Option<Pin<Box<Sleep>>>,
}

impl Host {
    /// Runs `program` on a host controlled by `handle`.
    #[must_use]
    pub fn of(program: impl Future<Output = ()> + 'static, handle: HostHandle) -> Self {
        let tasks = LocalSet::new();
        tasks.spawn_local(program);
        Self { tasks, handle, pause: None }
    }
}

impl Future for Host {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        *self.handle.0.waker.borrow_mut() = Some(cx.waker().clone());
        match self.handle.0.phase.get() {
            Phase::Dead => {
                self.tasks = LocalSet::new();
                return Poll::Ready(());
            }
            Phase::Frozen => return Poll::Pending,
            Phase::Running => {}
        }
        if self.pause.is_none() && fastrand::u32(..STALL_ONE_IN) == 0 {
            self.pause = Some(Box::pin(sleep(Duration::from_millis(fastrand::u64(1..30)))));
        }
        if let Some(pause) = &mut self.pause {
            if pause.as_mut().poll(cx).is_pending() {
                return Poll::Pending;
            }
            self.pause = None;
        }
        Pin::new(&mut self.tasks).poll(cx)
    }
}
