package io.leasehold;

import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.ReentrantLock;

/** Passes the engine's log events to the logger {@code io.leasehold}. */
final class Logs {
    static final Logger LOGGER = new ExitSafeLogger("io.leasehold");

    /** The engine's numbers for the levels. */
    private static final long DEBUG = 10;
    private static final long INFO = 20;
    private static final long WARNING = 30;
    private static final Map<Long, Level> LEVELS = Map.of(DEBUG, Level.DEBUG, INFO, Level.INFO, WARNING, Level.WARNING);
    /** Held from taking records until they are logged. */
    private static final ReentrantLock DELIVERY = new ReentrantLock();

    private Logs() {
    }

    static void warn(String message) {
        LOGGER.log(Level.WARNING, message);
    }

    /** Tells the engine which events the logger wants now. */
    static void updateLevel() {
        long level = LOGGER.isLoggable(Level.DEBUG) ? DEBUG : LOGGER.isLoggable(Level.INFO) ? INFO : WARNING;
        Native.invoke(Native::setLogLevel, Native.NO_HANDLE, new Request().number(level));
    }

    /**
     * Logs the pending events on this thread. A program that cron starts exits right after its job, and would lose the
     * warning that the job is overdue. If a handler blocks another thread, this gives up after a second.
     */
    static void flush() {
        try {
            if (DELIVERY.tryLock() || DELIVERY.tryLock(1, TimeUnit.SECONDS)) {
                deliverAndUnlock();
            }
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /** Logs the pending events if the JVM is exiting, since it halts as soon as its hooks end. */
    static void flushIfExiting() {
        if (Stops.isJvmExiting()) {
            flush();
        }
    }

    /**
     * Logs a loss that the end of a lease reports, if the JVM is exiting. The engine has no event for a loss that only
     * the release finds, and the application's logger may no longer print the exception.
     */
    static void lostIfExiting(Lease lease, LeaseLostException lost) {
        if (lost.reason() != LeaseLostException.Reason.RELEASED && Stops.isJvmExiting()) {
            warn(lease.name() + " was lost before its release: " + lost.getMessage());
        }
    }

    /** Waits for events, and logs them. */
    static void deliverNext() {
        Native.invoke(Native::awaitLogRecords, Native.NO_HANDLE);
        DELIVERY.lock();
        deliverAndUnlock();
    }

    private static void deliverAndUnlock() {
        try {
            Reply records = Native.invoke(Native::takeLogRecords, Native.NO_HANDLE);
            for (long left = records.number(); left > 0; left--) {
                Level level = LEVELS.getOrDefault(records.number(), Level.ERROR);
                String message = records.text();
                Threads.contain(() -> LOGGER.log(level, message));
            }
        } finally {
            DELIVERY.unlock();
        }
    }
}
