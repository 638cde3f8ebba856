package io.leasehold;

import java.sql.Connection;
import java.sql.SQLException;

/**
 * Work in a database transaction that Leasehold begins and commits.
 *
 * <p>The work's connection refuses {@code commit()}, {@code rollback()} and {@code setAutoCommit(true)}. A data source
 * that gives one connection to two callers at once is refused for the second.
 *
 * <p>A lock's {@code run} inside the work keeps its lease until the transaction ends. These cases differ:
 * <ul>
 *   <li>A lock from {@code acquire}, {@code reentrant()} or {@code runAsync} does not last until the commit. Releasing
 *       it in the work, or calling {@code runAsync}, logs a warning.
 *   <li>Leasehold does not see a lock that the work takes on another thread.
 *   <li>An idempotent call or a job with {@code in} commits by itself, on a second connection. It waits for that
 *       connection for its own wait or two TTLs, and at least 10 s, and then throws {@link ConfigException}.
 * </ul>
 *
 * @param <H> what the work holds: a {@link Lease} or a {@link JobRun}
 * @param <T> the type of its result
 * @param <E> the type of its other checked exception
 */
@FunctionalInterface
public interface DatabaseWork<H, T, E extends Exception> {
    /**
     * Does the work. Returning commits it, and any exception rolls it back.
     *
     * @param holder the lease or the run
     * @param connection has the transaction; it refuses a commit or a rollback, and closing it does nothing
     * @return the finished result, not a stream or a publisher
     * @throws E if the work failed
     * @throws SQLException if a statement failed
     * @throws InterruptedException if the work was told to stop
     */
    T run(H holder, Connection connection) throws E, SQLException, InterruptedException;
}
