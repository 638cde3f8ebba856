//! What the machine and its loop tell each other. Times without a type of their own are wall-clock microseconds.

use std::ops::Range;
use std::time::Duration;

use leasehold_core::{Error, Result};

use super::due::Terms;
use super::waits::Backoff;
use crate::history::{RecordText, SkipReason};
use crate::jobs::decide::next::Next;
use crate::jobs::facts::requests::RequestId;
use crate::jobs::facts::triggers::{Trigger, TriggerResult};
use crate::jobs::outcome::{AttemptEnd, GiveUp};

/// What has become of a try, as far as its scheduler can tell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TryResult {
    /// Its work has succeeded in the scheduler's own process.
    Succeeded,
    /// Its process has exited.
    Exited {
        /// The id of the process.
        pid: u32,
        /// Its exit code, or 128 plus the signal that has ended it.
        code: u8,
    },
    /// It has failed, or could not start, for this reason.
    Failed(String),
    /// Only the store can tell.
    Unknown,
}

impl TryResult {
    /// Returns the result of a try in the scheduler's own process. After any other ending, the store decides what follows.
    pub(crate) fn of_ending(end: AttemptEnd) -> Option<Self> {
        if end == AttemptEnd::Succeeded {
            return Some(Self::Succeeded);
        }
        if end == AttemptEnd::Failed {
            return Some(Self::Failed("failed".to_owned()));
        }
        None
    }
}

/// What the loop must do next. It then passes [`Event::Done`], unless another event is named.
#[derive(Debug)]
pub(crate) enum Action {
    /// The next event comes from the caller.
    Nothing,
    /// Register the schedule if `registers` is set, and find the requests for the firing at the start of `window`. Pass
    /// [`Event::Polled`], or [`Event::Overtaken`] at the end of the window: a store that hangs must not delay the next
    /// firing of a job that runs without it.
    Poll {
        registers: bool,
        window: Range<u64>,
    },
    Sleep(Duration),
    /// Log the warning, and register the schedule if `registers` is set. Pass [`Event::TakenUp`].
    TakeUp {
        warning: Option<Warning>,
        registers: bool,
    },
    /// Begin a standby, in place of any earlier one.
    BeginStandby(Box<Terms>),
    /// Stand by until the decision is no longer to wait. Pass [`Event::Watched`], or [`Event::Overtaken`] at the time `until`.
    Watch {
        until: u64,
    },
    /// Have the standby look once. Pass [`Event::Watched`].
    Look,
    /// Find the requests for the firing at this time. Pass [`Event::Polled`].
    FindRequests {
        at: u64,
    },
    /// Write the record, if there is one, and sleep.
    BackOff {
        backoff: Backoff,
        record: Option<Box<RecordText>>,
    },
    Report(Box<Report>),
    /// Hand the caller a try. The next event comes from the caller.
    Offer {
        is_last: bool,
        /// Whether it is for a request, and a firing of a later slot has come.
        is_earlier: bool,
    },
    /// Claim the lock for the try that was offered. Pass [`Event::Claimed`].
    ClaimPlaceholder {
        ttl: Duration,
    },
    /// Let the caller start the try that was offered. The next event comes from the caller.
    Start,
    /// Tell the standby that the process with this id has reported no failure. If it has left an attempt without an ending,
    /// its work has succeeded.
    TrustProcess(u32),
    /// Drop the standby, and remove these requests in the background.
    Close(Vec<RequestId>),
    /// Store the result of a request of `leasehold trigger`.
    StoreResult {
        id: String,
        result: TriggerResult,
    },
    /// End the loop of that request, or of a removed line.
    End,
}

/// What has happened.
#[derive(Debug)]
pub(crate) enum Event {
    /// The caller asks for the next try. An action that was under way has been abandoned.
    Resume,
    /// `leasehold trigger` has asked for the firing at the start of `window`. The request expires at its end.
    Triggered {
        trigger: Trigger,
        window: Range<u64>,
    },
    Done,
    /// The wall clock has reached the action's limit.
    Overtaken,
    /// These requests of `forget` were found. It is an error if the schedule could not be registered.
    Polled(Result<Vec<RequestId>>),
    TakenUp {
        has_registered: bool,
    },
    Watched(Box<WatchResult>),
    /// The try that was offered has had to wait for its turn.
    Delayed,
    /// The caller is about to start a process for that try.
    Launching {
        /// Whether the process and the store are able to take over a placeholder.
        can_take_over: bool,
    },
    Claimed {
        is_busy: bool,
    },
    TryEnded(TryResult),
}

/// What a standby has found.
#[derive(Debug)]
pub(crate) struct WatchResult {
    pub(crate) next: Result<Next>,
    /// The token of the newest attempt, or 0.
    pub(crate) newest_token: u64,
    /// Whether the store has answered since the standby began.
    pub(crate) has_read: bool,
}

/// What a scheduler logs and stores by itself, in this order.
#[derive(Debug, Default)]
pub(crate) struct Report {
    pub(crate) warning: Option<Warning>,
    /// The reason for a `skip-` marker, which keeps a later scheduler from running the firing.
    pub(crate) skip: Option<SkipReason>,
    /// A record for the history.
    pub(crate) record: Option<RecordText>,
}

/// What needs attention.
#[derive(Debug)]
pub(crate) enum Warning {
    /// The store has failed, and the scheduler keeps trying. Only the first such warning of a firing is logged.
    Outage(Error),
    /// The store was down at the end of the standby.
    MayHaveMissed { at: u64, error: Error },
    /// The scheduler was too busy for the firings from the time `from` until before `to`.
    Delayed { from: u64, to: u64 },
    /// Only a longer catch-up would have run the firing.
    Missed { at: u64 },
    /// The firing is from before its plain line was scheduled.
    NotInForce { at: u64 },
    /// The lease that blocked the firing was broken.
    BlockerBroken { at: u64 },
    /// The standby has given up. As for any run, this is logged only if nothing else reports the missing work.
    GaveUp(GiveUp),
}
