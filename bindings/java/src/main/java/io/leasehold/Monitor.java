package io.leasehold;

import java.lang.ref.PhantomReference;
import java.lang.ref.ReferenceQueue;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/** Notices what no call reports: objects that the application has dropped, and states that need a regular look. */
final class Monitor {
    private static final long INTERVAL_MILLIS = 500;
    private static final ReferenceQueue<Object> DROPPED = new ReferenceQueue<>();
    private static final Set<BooleanSupplier> CHECKS = ConcurrentHashMap.newKeySet();

    private static long lastChecked = System.nanoTime();

    private Monitor() {
    }

    /** Reports that an object is unreachable, provided that the watch itself is still referred to. */
    abstract static class Watch extends PhantomReference<Object> {
        Watch(Object object) {
            super(object, DROPPED);
        }

        abstract void dropped();
    }

    /** Runs a check twice a second, until it returns {@code false}. */
    static void repeat(BooleanSupplier check) {
        CHECKS.add(check);
    }

    static void cancel(BooleanSupplier check) {
        CHECKS.remove(check);
    }

    /** Ends the current or the next wait of {@link #step}. */
    static void interrupt() {
        new PhantomReference<>(null, DROPPED).enqueue();
    }

    static void step() {
        try {
            if (DROPPED.remove(INTERVAL_MILLIS) instanceof Watch watch) {
                watch.dropped();
            }
        } catch (InterruptedException stray) {
            return;
        }
        if (System.nanoTime() - lastChecked >= TimeUnit.MILLISECONDS.toNanos(INTERVAL_MILLIS)) {
            lastChecked = System.nanoTime();
            CHECKS.removeIf(check -> !check.getAsBoolean());
            // Frameworks configure logging after some beans have connected, and change it at run time.
            Logs.updateLevel();
        }
    }
}
