package io.leasehold;

import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;
import javax.sql.DataSource;

/**
 * Limits the wait for a connection inside other work. If all of a pool's connections belong to work that waits for a
 * second one, none ever comes back. JDBC has no limit for a single request, so this interrupts the thread.
 */
final class ConnectionWait {
    private final Thread thread = Thread.currentThread();
    private final long start = System.nanoTime();
    private final Duration limit;
    private final BooleanSupplier check = this::check;
    private boolean isStopped;
    private boolean hasInterrupted;

    private ConnectionWait(Duration limit) {
        this.limit = limit;
    }

    /** Borrows on this thread, because a data source may choose its database by the thread's state. */
    static Connection borrow(DataSource source, String name, Supplier<Duration> limit) throws SQLException {
        if (WorkScope.open().isEmpty()) {
            return source.getConnection();
        }
        ConnectionWait wait = new ConnectionWait(limit.get());
        Background.retain();
        Monitor.repeat(wait.check);
        try {
            return source.getConnection();
        } catch (SQLException | RuntimeException failure) {
            if (!wait.stop()) {
                throw failure;
            }
            Request request = new Request().text(name).duration(wait.limit);
            LeaseholdException refusal =
                    Errors.read(new Reply(Native.refuseConnection(Native.NO_HANDLE, request.bytes())));
            refusal.initCause(failure);
            throw refusal;
        } finally {
            wait.stop();
            Monitor.cancel(wait.check);
            Background.release();
        }
    }

    /** Takes back its interrupt, and returns whether there was one. */
    private synchronized boolean stop() {
        if (hasInterrupted && !isStopped) {
            Thread.interrupted();
        }
        isStopped = true;
        return hasInterrupted;
    }

    private synchronized boolean check() {
        if (!isStopped && Duration.ofNanos(System.nanoTime() - start).compareTo(limit) >= 0) {
            hasInterrupted = true;
            thread.interrupt();
        }
        return !isStopped && !hasInterrupted;
    }
}
