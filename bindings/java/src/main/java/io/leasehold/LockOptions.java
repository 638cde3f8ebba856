package io.leasehold;

import java.time.Duration;

/** The options of a lock. {@code null} stands for the engine's default. */
record LockOptions(Duration ttl, Duration maxHold, Duration atLeast, String note, boolean fair) {
    static final LockOptions DEFAULTS = new LockOptions(null, null, null, null, false);

    Request write(Request request) {
        return request.duration(ttl).duration(maxHold).duration(atLeast).text(note).flag(fair);
    }
}
