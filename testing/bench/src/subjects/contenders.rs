//! The Redis locks of each language, as subjects that report their waits and can keep a lock.

use super::{
    LEASEHOLD, NODE_REDLOCK, Program, REDIS_PY, REDIS_SEMAPHORE, REDISSON_CONTENDERS, RSLOCK, Subject,
    subject,
};

const PYTHON_SCRIPT: &str = "python_contender.py";
const NODE_SCRIPT: &str = "contender.mjs";

pub(crate) struct Language {
    pub(crate) name: &'static str,
    /// Leasehold, followed by its peers.
    pub(crate) subjects: &'static [Subject],
}

pub(crate) const RUST: Language = Language { name: "Rust", subjects: &[LEASEHOLD, RSLOCK] };

pub(crate) const PYTHON: Language = Language {
    name: "Python",
    subjects: &[
        subject(LEASEHOLD.name, Program::Python(PYTHON_SCRIPT, "leasehold")),
        subject(REDIS_PY.name, Program::Python(PYTHON_SCRIPT, "redis-py")),
        subject("python-redis-lock", Program::Python(PYTHON_SCRIPT, "python-redis-lock")),
    ],
};

pub(crate) const JAVA: Language = Language {
    name: "Java",
    subjects: &[
        subject(LEASEHOLD.name, Program::JavaBindingContenders),
        REDISSON_CONTENDERS,
        subject("Redisson's fair lock", Program::JavaContenders("redisson-fair")),
    ],
};

pub(crate) const NODE: Language = Language {
    name: "Node.js",
    subjects: &[
        subject(LEASEHOLD.name, Program::Node(NODE_SCRIPT, "leasehold")),
        subject(REDIS_SEMAPHORE.name, Program::Node(NODE_SCRIPT, "redis-semaphore")),
        subject(NODE_REDLOCK.name, Program::Node(NODE_SCRIPT, "redlock")),
    ],
};
