//! The kinds of run. A run's kind decides its rules, whichever front end has asked for it.

/// What a run is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum RunKind {
    /// A job. It takes its defaults from the configuration, obeys pauses, and is recorded.
    #[default]
    Job,
    /// An idempotent call. It ignores pauses, and writes nothing but the marker with its result.
    ///
    /// Its caller wants that result. So a call that cannot get its lock reads the marker again, and a success is marked
    /// even if its lease was lost.
    Call,
    /// A plain lock, such as that of an HTTP request without `job`. It obeys pauses and is recorded, but has only those
    /// options of a job that its request names.
    Lock,
}
