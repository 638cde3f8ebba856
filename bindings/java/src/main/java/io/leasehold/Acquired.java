package io.leasehold;

/** How the reply to an acquire begins. {@code lease.rs} numbers these in the same order. */
enum Acquired {
    /** A try has found the lock busy. */
    BUSY,
    /** The lease follows. */
    LEASE,
    /** The lock has failed open. The store's error follows. */
    UNPROTECTED;

    static Acquired read(Reply reply) {
        return values()[Math.toIntExact(reply.number())];
    }
}
