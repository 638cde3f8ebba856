package io.leasehold;

import java.nio.channels.ClosedByInterruptException;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.Set;

/** Tells work that was told to stop from work that has failed. */
final class Stops {
    private Stops() {
    }

    /** Returns whether an exception is or wraps an {@link InterruptedException}. */
    static boolean isInterrupt(Throwable failure) {
        return hasCause(failure, InterruptedException.class);
    }

    /** Returns whether work may have thrown this because a check, a fence or an interrupt told it of a loss. */
    static boolean mayBeLoss(Throwable failure) {
        return hasCause(failure, LeaseLostException.class) || hasCause(failure, StaleTokenException.class)
                || isInterrupt(failure) || hasCause(failure, ClosedByInterruptException.class);
    }

    private static boolean hasCause(Throwable failure, Class<? extends Throwable> type) {
        Set<Throwable> seen = Collections.newSetFromMap(new IdentityHashMap<>());
        for (Throwable cause = failure; cause != null && seen.add(cause); cause = cause.getCause()) {
            if (type.isInstance(cause)) {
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
