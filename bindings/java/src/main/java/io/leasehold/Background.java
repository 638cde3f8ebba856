package io.leasehold;

import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * Runs the binding's threads only while a client or a call needs them, since a thread keeps its class loader alive.
 */
final class Background {
    private static final AtomicInteger USES = new AtomicInteger();
    private static final List<Daemon> DAEMONS = List.of(
            new Daemon("leasehold-dispatcher", Dispatcher::dispatch),
            new Daemon("leasehold-log", Logs::deliverNext),
            new Daemon("leasehold-monitor", Monitor::step));

    private Background() {
    }

    static void retain() {
        USES.incrementAndGet();
        DAEMONS.forEach(Daemon::start);
    }

    static void release() {
        if (USES.decrementAndGet() == 0) {
            Native.invoke(Native::interruptDispatcher, Native.NO_HANDLE);
            Native.invoke(Native::interruptLog, Native.NO_HANDLE);
            Monitor.interrupt();
            Callbacks.endIdleThreads();
        }
    }

    /** Loads what the end of a lease or a client needs. A server may close the class loader right after the client. */
    static void loadClasses() {
        List.of(Callbacks.class, Errors.class, Grant.class, JobResult.class, LeaseLostException.class,
                Runner.class, Stops.class, ThreadHolds.class, ConfigException.class, StoreException.class,
                LeaseLostAfterCommitException.class, ResultFormat.class, RoundTrip.class, Keeper.class,
                WorkScope.class, Spring.class, Lookup.class)
                .forEach(Class::getNestMembers);
    }

    static boolean isNeeded() {
        return USES.get() > 0;
    }

    /** A thread that repeats a step while it is needed. */
    private static final class Daemon {
        private final String name;
        private final Runnable step;
        private volatile boolean isRunning;

        Daemon(String name, Runnable step) {
            this.name = name;
            this.step = step;
        }

        void start() {
            if (!isRunning) {
                startOnce();
            }
        }

        private synchronized void startOnce() {
            if (!isRunning) {
                Threads.start(name, this::run);
                isRunning = true;
            }
        }

        private void run() {
            do {
                Threads.contain(step);
            } while (isNeeded() || resumes());
        }

        /** Clears the flag first, so that a concurrent {@code retain} is either seen here or starts a new thread. */
        private synchronized boolean resumes() {
            isRunning = false;
            isRunning = isNeeded();
            return isRunning;
        }
    }
}
