package io.leasehold;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BiConsumer;

/** The reentrant locks that the threads of one client hold. Each thread sees only its own. */
final class ThreadHolds {
    private final Map<Key, Hold> holds = new ConcurrentHashMap<>();

    private record Key(Thread thread, String name) {
    }

    /** One thread's lease on one name, and how often the thread has entered it in each mode. */
    static final class Hold {
        final Lease lease;
        int reads;
        int writes;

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

    /** Removes and reports the holds of threads that have ended. */
    void removeEnded(BiConsumer<Thread, Lease> report) {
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
