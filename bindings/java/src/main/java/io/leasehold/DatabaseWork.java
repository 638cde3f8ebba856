package io.leasehold;

import java.sql.Connection;
import java.sql.SQLException;

/**
 * Work in a database transaction that Leasehold begins and commits.
 *
 * <p>The work's connection refuses {@code commit()}, {@code rollback()}, {@code setAutoCommit(true)} and statements
 * with the same effect, such as MySQL's DDL. A data source that gives one connection to two callers at once is refused
 * for the second. The work itself is refused inside an open transaction of Spring, which it cannot join.
 *
 * <p>The transaction {@linkplain LeaseLock keeps} the locks that the work takes. These cases differ:
 * <ul>
 *   <li>A lock on another thread, as with {@code runAsync}, is unrelated to the transaction.
 *   <li>An idempotent call or a job with {@code in} commits by itself, on a second connection. It waits for that
 *       connection for its own wait or two TTLs, and at least 10 s, and then throws {@link ConfigException}.
 *   <li>Any other idempotent call or job needs {@link IdempotentCall#withoutDb() withoutDb()}.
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
