package io.leasehold;

import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.Set;

/** Tells work that was told to stop from work that has failed. */
final class Stops {
    private Stops() {
    }

    /** Returns whether an exception is or wraps an {@link InterruptedException}. */
    static boolean isInterrupt(Throwable failure) {
        Set<Throwable> seen = Collections.newSetFromMap(new IdentityHashMap<>());
        for (Throwable cause = failure; cause != null && seen.add(cause); cause = cause.getCause()) {
            if (cause instanceof InterruptedException) {
                return true;
            }
        }
        return false;
    }

    /** Returns whether the shutdown hooks have started. They may have closed what the work needs. */
    static boolean isJvmExiting() {
        try {
            Runtime.getRuntime().removeShutdownHook(Thread.currentThread());
            return false;
        } catch (IllegalStateException exiting) {
            return true;
        } catch (SecurityException unknown) {
            return false;
        }
    }
}
