//! Each mistake's code, name and text.
//!
//! In a text, `{name}` stands for a detail. `[a|b]` is `a` if all of its details are given, and otherwise `b`, which may
//! be left out. The details have the same meaning everywhere: `function` is the label of the work, `name` is that of a
//! lock, job or key, `at` is a line of the program, and `advice` is the remedy in the words of the language's API.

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
    /// Returns the mistake's stable number. No error has a [`Code`](leasehold_core::Code) from 500 to 599.
    #[must_use]
    pub const fn code(self) -> u16 {
        self as u16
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
    /// An ORM has loaded objects before a lock or a fence.
    LoadedBeforeLock = 545, "loaded-before-lock",
        "{function} begins with entities that its {session} has loaded earlier. It gets those instead of the current \
         rows, so saving one can overwrite newer data; load them only under the lock[, and {advice}]";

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
        "the database has committed in the middle of the work, as MySQL does at DDL and TRUNCATE; a crash would repeat \
         that part";
}
