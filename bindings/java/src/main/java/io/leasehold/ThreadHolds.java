package io.leasehold;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BiConsumer;

/** The reentrant locks that the threads of one client hold. Each thread sees only its own. */
final class ThreadHolds {
    private final Map<Key, Hold> holds = new ConcurrentHashMap<>();
    /** The entries of locks that have failed open. They are no holds, so no other entry can rely on them. */
    private final Map<Side, Integer> unprotected = new ConcurrentHashMap<>();

    private record Key(Thread thread, String name) {
    }

    private record Side(Key key, boolean isShared) {
    }

    /** One thread's lease on one name, and how often the thread has entered it in each mode. */
    static final class Hold {
        final Lease lease;
        int reads;
        int writes;
        /** Whether a reset of the client has ended the lease. The thread may be in another test by now. */
        volatile boolean isReset;

        Hold(Lease lease) {
            this.lease = lease;
        }
    }

    /** Returns the current thread's hold, or {@code null}. */
    Hold get(String name) {
        return holds.get(key(name));
    }

    Hold add(String name, Lease lease) {
        Hold hold = new Hold(lease);
        holds.put(key(name), hold);
        return hold;
    }

    void remove(String name) {
        holds.remove(key(name));
    }

    int unprotectedEntries(String name, boolean isShared) {
        return unprotected.getOrDefault(new Side(key(name), isShared), 0);
    }

    void countUnprotected(String name, boolean isShared, int change) {
        Side side = new Side(key(name), isShared);
        if (unprotected.merge(side, change, Math::addExact) == 0) {
            unprotected.remove(side);
        }
    }

    /** Follows a reset of the client. A hold that is valid belongs to a waiter that has got its lock since. */
    void markLostAsReset() {
        holds.values().forEach(hold -> hold.isReset = !hold.lease.isValid());
    }

    /** Removes and reports the holds of threads that have ended. */
    void removeEnded(BiConsumer<Thread, Lease> report) {
        unprotected.keySet().removeIf(side -> !side.key().thread().isAlive());
        holds.forEach((key, hold) -> {
            if (!key.thread().isAlive() && holds.remove(key, hold)) {
                report.accept(key.thread(), hold.lease);
            }
        });
    }

    private static Key key(String name) {
        return new Key(Thread.currentThread(), name);
    }
}
