//! Names each released difference between the APIs and front ends. No other code of a job asks who its caller is.

/// The API through which a job is run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rules {
    /// A library's `job`.
    All,
    /// `once` and `once_per`.
    Once,
    /// A library's `idempotent`.
    Idempotent,
    /// `only_one`.
    OnlyOne,
    /// The ShedLock provider.
    ShedLock,
    /// `leasehold run` and `leasehold lead`.
    Command,
    /// An HTTP request with `job`.
    HttpJob,
    /// An HTTP request with `idempotent`.
    HttpIdempotent,
    /// Any other HTTP request.
    Http,
}

/// How one API differs from the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is a difference of its own")]
pub(crate) struct Policy {
    /// An API keeps ignoring the keys of the configuration that it ignored when it was released.
    pub(crate) keys: ConfigKeys,
    /// Whether version 0.1.1 ran it in the period's default zone, whatever the configuration said.
    pub(crate) had_default_zone: bool,
    /// Otherwise it obeys pauses only with `respect_pauses`.
    pub(crate) always_obeys_pauses: bool,
    /// Whether a job with a key writes history records.
    pub(crate) records_keys: bool,
    /// Whether it joins the list of jobs even without a period or an overdue limit.
    pub(crate) is_always_listed: bool,
    pub(crate) first_try: FirstTry,
    pub(crate) role: Role,
    /// Whether an operator has asked for a firing that is not the latest. Its result says nothing about the job's state.
    pub(crate) is_for_earlier_firing: bool,
    /// Whether the marker of its key ends its wait in the queue. Otherwise it finds that marker under its lease.
    pub(crate) checks_marker_in_queue: bool,
    /// Whether it reads its marker again if it finds its lock busy. The holder may only have been reading the result.
    pub(crate) rereads_when_busy: bool,
    /// Whether it does so after a wait in vain.
    pub(crate) rereads_after_wait: bool,
    /// Whether a pause that cannot be read fails even a run whose lock is busy.
    pub(crate) reports_unreadable_pause: bool,
    /// Whether the error of a start marker says that the job may count as done. Otherwise it is the store's own.
    pub(crate) explains_unmarked_start: bool,
    /// Whether it claims its lock once more if the lease ends between its start and its work.
    pub(crate) claims_again_after_loss: bool,
    /// Whether a success is marked as done even after the lease was lost.
    pub(crate) marks_after_loss: bool,
    /// Whether `on_fail = release` withdraws the start marker of work that a lost lease has ended.
    pub(crate) withdraws_after_loss: bool,
    /// Whether work that has failed by itself is recorded as failed, even if its lease was lost too.
    pub(crate) failure_outranks_loss: bool,
    /// Whether a release that finds the lease gone shows that it was lost. A client of the service may repeat its release.
    pub(crate) release_shows_loss: bool,
    pub(crate) if_unmarked: IfUnmarked,
    pub(crate) failed_release: FailedRelease,
}

/// The keys of the configuration that apply, besides `tz`, `overdue`, `respect_pauses` and `no_history`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConfigKeys {
    All,
    /// `once_after` and `once_keep`.
    Marker,
    None,
}

/// Whether a run that finds the lock free starts even if earlier attempts have used up the limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FirstTry {
    /// The call may be a task queue's own retry.
    Always,
    /// The system's cron expects each of its starts to run.
    WithoutStandby,
    /// A client of the service retries by repeating its request, so the limits must bind that.
    Never,
}

/// Who stands by for a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// The run itself.
    Caller,
    /// It is a scheduler's standby, which never takes the lock.
    Scheduler,
    /// Its scheduler does, so it tries the lock once. Only the last try for a firing reports and records a skip.
    Try { is_last: bool },
    /// Nobody does: a scheduler has started a job that cannot have a standby.
    OnlyTry,
}

/// What becomes of the lease if a success cannot be marked as done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfUnmarked {
    Release,
    /// The caller gets its error without waiting for a store that is down.
    ReleaseInBackground,
    /// The client repeats its release.
    Keep,
}

/// What a library's caller gets if its work is done, but the release fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FailedRelease {
    /// The error.
    Fail,
    /// An error only if the lease was lost.
    FailIfLost,
    /// Its result. The error is logged.
    Log,
}

impl Policy {
    const JOB: Self = Self {
        keys: ConfigKeys::All,
        had_default_zone: false,
        always_obeys_pauses: true,
        records_keys: true,
        is_always_listed: false,
        first_try: FirstTry::Always,
        role: Role::Caller,
        is_for_earlier_firing: false,
        checks_marker_in_queue: true,
        rereads_when_busy: false,
        rereads_after_wait: false,
        reports_unreadable_pause: false,
        explains_unmarked_start: true,
        claims_again_after_loss: true,
        marks_after_loss: false,
        withdraws_after_loss: true,
        failure_outranks_loss: false,
        release_shows_loss: true,
        if_unmarked: IfUnmarked::ReleaseInBackground,
        failed_release: FailedRelease::FailIfLost,
    };
    const ONCE: Self = Self {
        keys: ConfigKeys::Marker,
        always_obeys_pauses: false,
        records_keys: false,
        failed_release: FailedRelease::Log,
        ..Self::JOB
    };
    const ONLY_ONE: Self = Self {
        keys: ConfigKeys::None,
        always_obeys_pauses: false,
        failed_release: FailedRelease::Fail,
        ..Self::JOB
    };
    const COMMAND: Self = Self {
        first_try: FirstTry::WithoutStandby,
        checks_marker_in_queue: false,
        reports_unreadable_pause: true,
        explains_unmarked_start: false,
        withdraws_after_loss: false,
        failure_outranks_loss: true,
        if_unmarked: IfUnmarked::Release,
        ..Self::JOB
    };
    const HTTP_JOB: Self = Self {
        first_try: FirstTry::Never,
        explains_unmarked_start: false,
        claims_again_after_loss: false,
        release_shows_loss: false,
        if_unmarked: IfUnmarked::Keep,
        ..Self::JOB
    };

    pub(crate) fn of(rules: Rules) -> Self {
        match rules {
            Rules::All => Self::JOB,
            Rules::Once => Self::ONCE,
            Rules::Idempotent => Self {
                rereads_when_busy: true,
                rereads_after_wait: true,
                marks_after_loss: true,
                ..Self::ONCE
            },
            Rules::OnlyOne => Self::ONLY_ONE,
            Rules::ShedLock => Self { is_always_listed: true, ..Self::ONLY_ONE },
            Rules::Command => Self::COMMAND,
            Rules::HttpJob => Self::HTTP_JOB,
            Rules::HttpIdempotent => Self {
                rereads_when_busy: true,
                claims_again_after_loss: false,
                marks_after_loss: true,
                release_shows_loss: false,
                if_unmarked: IfUnmarked::Keep,
                ..Self::ONCE
            },
            Rules::Http => Self { keys: ConfigKeys::None, had_default_zone: true, ..Self::HTTP_JOB },
        }
    }
}
