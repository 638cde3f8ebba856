package io.leasehold.spring;

import io.leasehold.Lease;

/** Gives a {@link Locked} method its lease, for {@link Lease#check()} and {@link Lease#onLost}. */
public final class CurrentLease {
    private static final ThreadLocal<Entry> INNERMOST = new ThreadLocal<>();

    private record Entry(Lease lease, Entry outer) {
    }

    private CurrentLease() {
    }

    /**
     * Returns the lease of the innermost {@link Locked}, {@link LockedJob} or {@link Idempotent} method that runs on
     * this thread. Other threads may use the result. Leave its release to the annotation.
     *
     * @return the lease, even if it is lost
     * @throws IllegalStateException if no such method runs on this thread
     */
    public static Lease get() {
        Entry entry = INNERMOST.get();
        if (entry == null) {
            throw new IllegalStateException("no @Locked method runs on this thread. Call the method on an injected"
                    + " bean, not through `this`, and get the lease before moving to another thread.");
        }
        return entry.lease();
    }

    /** Returns the lease with which a method that runs on this thread holds a name, or {@code null}. */
    static Lease find(String name) {
        Entry entry = INNERMOST.get();
        while (entry != null && !entry.lease().name().equals(name)) {
            entry = entry.outer();
        }
        return entry == null ? null : entry.lease();
    }

    static Object proceedWith(Lease lease, Body body) throws Throwable {
        Entry outer = INNERMOST.get();
        INNERMOST.set(new Entry(lease, outer));
        try {
            return body.proceed();
        } finally {
            INNERMOST.set(outer);
        }
    }
}
