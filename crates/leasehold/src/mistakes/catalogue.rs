//! Each mistake's code, name and text.
//!
//! In a text, `{name}` stands for a detail. `[a|b]` is `a` if all of its details are given, and otherwise `b`, which may
//! be left out. The details have the same meaning everywhere: `function` is the label of the work, `name` is that of a
//! lock, job or key, `at` is a line of the program, and `advice` is the remedy in the words of the language's API. A
//! text that has no place for `at` begins with it. `crates/cli/explain/codes.md` explains each code.

use leasehold_core::Code;

macro_rules! catalogue {
    ($($(#[$doc:meta])+ $variant:ident = $code:literal, $name:literal, $template:literal;)+) => {
        /// A mistake that leaves a program valid, but probably wrong.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Mistake {
            $($(#[$doc])+ $variant = $code,)+
        }

        impl Mistake {
            /// All mistakes, in the order of their codes.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// Returns the name by which a binding refers to the mistake.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }

            pub(super) const fn template(self) -> &'static str {
                match self {
                    $(Self::$variant => $template,)+
                }
            }
        }
    };
}

impl Mistake {
    /// Returns the mistake's stable code. Only mistakes have the numbers from 500 to 599.
    #[must_use]
    pub const fn code(self) -> Code {
        Code::of_mistake(self as u16)
    }

    /// Returns the mistake with this name.
    #[must_use]
    pub fn find(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|mistake| mistake.name() == name)
    }
}

catalogue! {
    /// A key was made of a value that is absent.
    AbsentKeyPart = 501, "absent-key-part",
        "[the key of {function} at {at}|a key of {function}] has a part that is {absent} or empty\
         [ (it contains \"{part}\")], so different requests may share it, and only the first would run; refuse a \
         request that lacks the value";
    /// Two functions use one key.
    SharedKey = 502, "shared-key",
        "[{function} at {at} has the same key as {other}|{other} and {function} use the same key], so only one of them \
         runs, and the other gets its result; if they do different work, begin each key with its own word, such as \
         \"charge:\" and \"refund:\"";
    /// Two functions compute their keys alike, though perhaps from different values.
    SharedKeyForm = 503, "shared-key-form",
        "{function} has keys of the same form as {other}, so for one key only the first of them runs; if they do \
         different work, begin each key with its own word[, as in {example}]";
    /// A key or a name has two arguments with nothing between them, or their sum.
    JoinedArguments = 504, "joined-arguments",
        "[{function}: {sum} adds numbers|the key of {function} adds or joins two arguments], so different arguments can \
         give the same text; put a separator between them[, as in {example}]";
    /// A fingerprint was made of a value that is absent, or of an object without a text.
    AbsentFingerprint = 505, "absent-fingerprint",
        "the fingerprint of {function}[ at {at}] [has \"{part}\"|is {absent}, which matches every request], so a \
         different request with the same key is not refused; [{advice}|build it from the request's fields]";
    /// Tenants share the table of keys, and a key does not name its tenant.
    KeyWithoutTenant = 506, "key-without-tenant",
        "{setting} does not apply to leasehold_done, so a tenant that repeats another's key gets that one's result, and \
         its work does not run; put the tenant's schema into the key";
    /// The work of two schemas has used one table of keys, and a key names neither.
    SharedDoneTable = 507, "shared-done-table",
        "one leasehold_done serves the schemas {first} and {second}, so a tenant that repeats another's key or job gets \
         that one's result, and its work does not run; [{advice}|put the tenant into each key and job name]";
    /// A fingerprint has an object whose text differs between equal requests.
    UnstableFingerprint = 508, "unstable-fingerprint",
        "the fingerprint of {function} has an instance of {type}, whose text differs between equal requests, so a retry is refused as \
         another request; [{advice}|build it from the request's fields]";

    /// The language cannot encode a result. `cause` must not quote the result.
    UnencodableResult = 521, "unencodable-result",
        "the result of {name}[, a {type},] cannot be stored, because {cause}[; {advice}]";
    /// A call is done without a result, which was too large or could not be encoded.
    MissingResult = 522, "missing-result", "later callers will get an error, because {cause}";
    /// A result is another value after it has been encoded and decoded.
    ChangedResult = 523, "changed-result",
        "the result of {name}[, a {type},] [{change}|changes when it is decoded from its JSON], so repeated calls of \
         {name} will not get a [{type}|value] that equals the first result[; {advice}]";
    /// A stored result is not of the type that the work declares.
    ResultOfOtherType = 524, "result-of-other-type",
        "a stored result does not fit {declaration} of {function}, so it is plain";
    /// A result is an instance of a class, which its JSON does not keep.
    ClassInstanceResult = 525, "class-instance-result",
        "the result of {name} has an instance of {type}, which callers get as plain data, without its methods and its \
         rules for hiding fields; [{advice}|return plain data]";

    /// A setting that is a duration has no unit.
    MissingUnit = 531, "missing-unit",
        "{setting}={value} has no unit, so it means {value} milliseconds. Write {value}s for seconds, or {value}ms to \
         keep it";
    /// A setting names a store, but the application makes its own client without one.
    IgnoredStore = 532, "ignored-store",
        "{setting} does not apply to the application's own bean {name}; using {store}, which locks on this machine \
         only. Remove that bean, or pass it the store's URL";
    /// A scheduled method has a lock where it needs a job.
    ScheduledLock = 533, "scheduled-lock",
        "{function} is @Scheduled, so every node runs it in turn. To run it on one node, replace @Locked with \
         @LockedJob(\"name\")";
    /// Jobs that have moved from ShedLock lock other keys than its provider.
    ShedLockKeys = 534, "shedlock-keys",
        "jobs lock the Redis key {prefix}NAME, and ShedLock's Redis provider locks job-lock:default:NAME. While any node \
         has that provider, both run each job: put prefix=job-lock:default: in the store's URL, and use no namespace. \
         If none has it, end this warning with noOldProvider() on the provider's builder, or with \
         leasehold.shedlock.no-old-provider=true in the Spring Boot starter";
    /// A reentrant lock is entered again with other options.
    ReentrantOptions = 536, "reentrant-options",
        "the scope already holds [{name}|this lock], so these options are ignored[: {options}]; set them on its first \
         acquire";

    /// A lock ends while the transaction that did its work is open.
    ReleasedBeforeCommit = 541, "released-before-commit",
        "[The lock {name}|a lock] is released [inside {transaction}|before its transaction commits][, at {at}], so the \
         next holder can read old data; {advice}";
    /// A job or a key is marked as done while the transaction that did its work is open.
    DoneBeforeCommit = 542, "done-before-commit",
        "[The job {name} ends inside an open transaction, at {at}|{event} before its transaction commits], so a rollback \
         leaves it done; {advice}";
    /// A transaction keeps a lock that has no `db`.
    KeptWithoutDb = 543, "kept-without-db",
        "[{function} was called inside a transaction, so its lock|a lock without db] is kept until the transaction \
         around it ends, but cannot refresh that transaction's snapshot or the objects that it has loaded; \
         [{advice}|give the lock the same db, or take it outside the work]";
    /// Work with `db` takes a lock for work that goes on independently.
    DetachedLockInWork = 544, "detached-lock-in-work",
        "{method} of {name} is called inside work with db[, at {at}]. Its lock does not last until the commit, so it \
         protects nothing that the transaction writes; {advice}";
    /// Work reads a collection that was loaded before its lock, and could not be reloaded.
    StaleCollection = 546, "stale-collection",
        "[{function}|the work] reads {collection}, which was loaded before its lock and could not be reloaded\
         [, because {cause}], so it may be old; [{advice}|query it again under the lock]";
    /// Work writes an object that was loaded before its lock, and could not be refreshed.
    StaleObject = 547, "stale-object",
        "[{function}|the work] writes an instance of {type} that was loaded before its lock and could not be refreshed\
         [, because {cause}], so it can overwrite newer data; [{advice}|load it only under the lock]";
    /// Work writes a table that it has read on another connection, such as a replica's.
    ReadOnOtherConnection = 548, "read-on-other-connection",
        "[{function}|the work] writes {table} after reading it on [{connection}|another connection], which may have \
         old data, so an update can be lost; [{advice}|read it in the work's own transaction]";
    /// A thread has kept a lock beyond its deadline, and asks for it again.
    MissingUnlock = 549, "missing-unlock", "the deadline of {name} has passed without an unlock, so it is acquired afresh";
    /// Only an inherited context says that code belongs to a reentrant scope. Only `strict` refuses that.
    InferredScope = 550, "inferred-scope",
        "the scope {name} was found through the asynchronous context, which a shared queue or limiter can take from \
         another request, so two requests could hold one lock; [{advice}|pass the scope as an argument]";
    /// The work of a job goes on after it was told to stop.
    IgnoredSignal = 551, "ignored-signal",
        "the job {name} ignores its signal, {effect}; pass the signal to whatever the work awaits";

    /// Work with `db` writes outside its transaction.
    OtherConnection = 561, "other-connection",
        "[{function}|work with `db`][ at {at}] writes on another connection, so that write is not part of its \
         transaction: a rollback leaves it, and a retry repeats it; {advice}";
    /// Work with `db` has a connection from another source, on which it may write.
    OtherDataSource = 562, "other-data-source",
        "[{function}|the work of {name}] has db, and also has a connection of another DataSource[, at {at}]. What it \
         writes there does not commit together with its work, so it can be lost or repeated[; {advice}]";
    /// Work with `db` commits a second transaction.
    SeparateCommit = 563, "separate-commit",
        "work with db commits a separate transaction[, at {at}]. That is not rolled back with the work, and a retry \
         repeats it; write in the work's own transaction[, or {advice}]";
    /// Work with `db` has a transaction of its own, beside the open one of a framework.
    UnjoinedTransaction = 564, "unjoined-transaction",
        "the work of {name} does not join the transaction of {framework} that is open[ at {at}]. What it writes with \
         {tools} does not commit together with its own connection, so it can be lost or repeated; {advice}";
    /// Inner work has outlived the work that started it.
    LeftoverWork = 565, "leftover-work",
        "{function}[ at {at}] has started after the work around it had failed, so it is not rolled back with that, and \
         a retry repeats it; {advice}";
    /// Work with `db` has committed, and has then succeeded.
    CommitInWork = 566, "commit-in-work",
        "the work has committed by itself, so a failure or a crash would repeat that part; do not commit inside the work";
    /// Work with `db` has ended its transaction, and has then failed.
    FailureAfterCommitInWork = 567, "failure-after-commit-in-work",
        "the work has ended its transaction by itself and has then failed, so a retry repeats what it has committed; do \
         not commit inside the work";
    /// A statement of work with `db` has made the database commit.
    ImplicitCommit = 568, "implicit-commit",
        "the database has committed in the middle of the work, as MySQL does at DDL, TRUNCATE and BEGIN; a crash would \
         repeat that part";
    /// A framework's declaration asks for a commit after an exception.
    CommitAfterException = 569, "commit-after-exception",
        "{function} has {declaration}, but with db every exception rolls the work back, so that no part of it commits \
         without its key; [{advice}|catch the exception in the work, and return a result]";
    /// Work has chosen its tenant after its transaction has claimed the key or passed the fence.
    ChangedTenant = 570, "changed-tenant",
        "[{function}|work with db] has changed {setting}[ from {first} to {second}] after its transaction had begun, so \
         its key or its writes go to another tenant; [{advice}|choose the tenant before the call]";
    /// Only an inherited context says that work belongs to a transaction. Only `strict` refuses that.
    InferredJoin = 571, "inferred-join",
        "{name} would join a transaction that only its context points to, which may be that of another request; \
         [{advice}|give it the work's transaction as db]";
    /// A rollback has undone work that joined by its context, and that has returned.
    UndoneJoin = 572, "undone-join",
        "a rollback has undone the work of {name} after that had returned, because it had joined the transaction of its \
         context, which may be that of another request; [{advice}|give it the work's transaction as db, or start it \
         outside that context]";
    /// The limit on the idle time has ended a transaction.
    IdleLimit = 573, "idle-limit",
        "the transaction[ of {name}] was idle for longer than its limit[ of {limit}], and is rolled back; \
         [{advice}|move slow steps out of the transaction, or raise max_idle]";
    /// Work has returned before its statements have ended.
    PendingStatements = 574, "pending-statements",
        "[{function}|work with db] has returned while its statements were still running, so it cannot have seen their \
         results or errors; [{advice}|await each statement]";
    /// A statement that was sent on the work's transaction runs outside it.
    EscapedStatement = 575, "escaped-statement",
        "a statement of [{function}|work with db] runs outside its transaction, because {cause}: a rollback leaves it, \
         and a retry repeats it[; {advice}]";
    /// An ORM lacks something that one of the checks depends on.
    MissingHook = 576, "missing-hook",
        "this version of {framework} has no {hook}, so [{effect}|a check of work with db is missing]; \
         [{advice}|upgrade Leasehold, or use a version that its manual lists]";
    /// An earlier run has committed a part of its work, and has not finished.
    RepeatedPart = 578, "repeated-part",
        "an earlier run committed in the middle of its work and did not finish, so this run may repeat that part";

    /// A function is declared with a lock, but runs without it.
    WorkWithoutLock = 581, "work-without-lock", "{function} runs without its lock[, because {cause}]; {advice}";
    /// The work of a job releases the job's lease.
    ReleaseInJob = 582, "release-in-job",
        "[the job {name}|a job] keeps its lease until its work has returned, so a release does nothing; remove the call";
    /// A lock is left without having been entered.
    UnmatchedExit = 583, "unmatched-exit",
        "a shared lock object was left by a call of `__exit__` that matches no `__enter__`, so the release waits for its \
         other blocks; use a `with` statement, an ExitStack, or a new `client.lock(...)` for each block";
    /// An event loop calls the blocking API.
    BlockedEventLoop = 584, "blocked-event-loop",
        "[{function}|the blocking API] stops the event loop while it waits, forever if another task holds the lock; {advice}";
    /// A cancelled task releases its lock while its thread is still working.
    ThreadOutlivesLock = 585, "thread-outlives-lock",
        "a lock is released after a cancellation, but the thread that its task was waiting for goes on without it; \
         {advice}";
    /// A duration seems to be in another unit than the API's.
    SuspiciousDuration = 586, "suspicious-duration", "{advice}";
    /// A name looks like a template, but is the same for all calls.
    ConstantName = 587, "constant-name",
        "the name {name} is not a template, so all calls of {function} share it; {advice}";
    /// An option has no effect where it is used.
    IgnoredOption = 588, "ignored-option", "{option} has no effect[, because {cause}]; [{advice}|remove it]";
    /// The program can no longer release a lease.
    UnreleasedLease = 589, "unreleased-lease",
        "{cause}, so the lock stays held until the client is closed or the program exits";
    /// A schedule was started where it has no thread to fire on.
    ScheduleCannotFire = 590, "schedule-cannot-fire", "the schedule of {name} cannot fire {cause}; {advice}";
    /// The runtime has another default zone than the host, whose zone a job uses.
    OtherTimeZone = 591, "other-time-zone", "the periods of {name} begin in {zone}, not in {other}; {advice}";
    /// The future of an idempotent call was dropped during its work.
    CancelledCall = 592, "cancelled-call",
        "the call was cancelled during its work, so the next caller repeats that; spawn the call to let it finish";
    /// A lock's name begins with the prefix that the store adds to it.
    DoubledPrefix = 593, "doubled-prefix",
        "the key of the lock {name} is {prefix}{name}, so it does not exclude other code that locks the key {name}; for \
         that key, name the lock {rest}; to keep this one, add prefix={prefix} to the store's URL";
    /// A job's period or key is read in another way than it was probably meant.
    MisreadPeriod = 594, "misread-period", "{advice}";
    /// A job has an attempt left, but its work cannot be called again.
    UnusedRetry = 595, "unused-retry",
        "another attempt is left, but only a standby elsewhere can make it; use run_retrying to repeat the work here";
    /// A program acquires the lock of the `leasehold run` that has started it.
    HeldByEnclosingRun = 596, "held-by-enclosing-run",
        "{cause}, so it stays busy until this program has ended; use a job, which reuses that lease, or another name";
    /// A task waits for a lock that it has acquired.
    WaitsForItself = 597, "waits-for-itself",
        "this task is waiting for a lock that it acquired itself, and will wait forever unless the lease was moved to \
         another task; reuse the lease, or make the acquire reentrant";
    /// Tasks wait for each other's locks.
    Deadlock = 598, "deadlock",
        "deadlock: acquire the locks in the same order everywhere, acquire them all at once, or wait with a timeout";
}
