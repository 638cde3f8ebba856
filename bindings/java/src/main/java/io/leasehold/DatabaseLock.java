package io.leasehold;

import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import javax.sql.DataSource;

/**
 * A {@link LeaseLock} whose work runs in a transaction that is {@linkplain Fence fenced} for each of its names, and
 * commits only if the lease is still held. It is immutable.
 *
 * <p>Inside other work with the same data source, it joins that transaction, and keeps its lease until that ends. It
 * then waits for two TTLs by default.
 */
public final class DatabaseLock {
    private final LeaseLock lock;
    private final DataSource source;
    private final Duration maxIdle;

    DatabaseLock(LeaseLock lock, DataSource source, Duration maxIdle) {
        this.lock = lock;
        this.source = source;
        this.maxIdle = maxIdle;
    }

    /**
     * Sets how long the transaction may idle between statements before the database ends it, so that a frozen holder
     * does not block its successor. The default is the TTL, and at least a minute.
     *
     * @param limit the longest pause of healthy work
     * @return a copy with this option
     */
    public DatabaseLock maxIdle(Duration limit) {
        return new DatabaseLock(lock, source, Arguments.duration(limit, "maxIdle"));
    }

    /**
     * Like {@link #run(Duration, DatabaseWork)}. It waits for the lock without a limit, and for the open transaction of
     * a former holder for two TTLs.
     *
     * @param <T> the type of the work's result
     * @param <E> the type of its checked exception
     * @param work the work
     * @return what the work returned
     * @throws E what the work threw
     * @throws SQLException if the database failed
     * @throws InterruptedException if the thread is interrupted while it waits for the lock, or the work throws it
     */
    public <T, E extends Exception> T run(DatabaseWork<Lease, T, E> work) throws E, SQLException, InterruptedException {
        return runWithin(null, work);
    }

    /**
     * Like {@link LeaseLock#run(Duration, LeaseLock.Work)}, in a transaction. Nothing is thrown after its commit.
     *
     * @param <T> the type of the work's result
     * @param <E> the type of its checked exception
     * @param wait the longest wait for the lock, and then for the open transaction of a former holder
     * @param work the work
     * @return what the work returned
     * @throws E what the work threw
     * @throws SQLException if the database failed; a failed commit may have taken effect
     * @throws InterruptedException if the thread is interrupted while it waits for the lock, or the work throws it
     * @throws BusyException if a wait has ended
     * @throws LeaseLostException if the lease was lost; the work is rolled back
     * @throws StaleTokenException if a later holder has already written
     * @throws ConfigException before the work, if the fence's table or a grant is missing, or the lock is shared
     */
    public <T, E extends Exception> T run(Duration wait, DatabaseWork<Lease, T, E> work)
            throws E, SQLException, InterruptedException {
        return runWithin(Arguments.duration(wait, "wait"), work);
    }

    private <T, E extends Exception> T runWithin(Duration wait, DatabaseWork<Lease, T, E> work)
            throws E, SQLException, InterruptedException {
        Arguments.required(work, "work");
        DatabaseWork<Lease, T, E> finishing =
                (lease, connection) -> Runner.finished(work.run(lease, connection), lease);
        WorkScope enclosing = WorkScope.working();
        boolean isJoined = enclosing != null && enclosing.isOf(source);
        if (!isJoined) {
            OwnTransaction.refuseBesideSpring(String.join(", ", lock.names()));
        }
        Lease granted = lock.take(isJoined ? LeaseLock.Mode.JOINED : LeaseLock.Mode.BEGINS, wait, Call::await);
        return lock.<T, E>runUnder(granted, lease -> {
            try {
                if (isJoined) {
                    return new JoinedLock(enclosing, lock, maxIdle, wait).run(lease, finishing);
                }
                return commit(lease, wait, finishing);
            } catch (FailedResult failed) {
                return failed.value();
            } catch (SQLException failure) {
                throw Runner.<RuntimeException>undeclared(failure);
            }
        });
    }

    private <T, E extends Exception> T commit(Lease lease, Duration wait, DatabaseWork<Lease, T, E> work)
            throws E, SQLException, InterruptedException {
        // The engine fences one grant. A lease has more only if it includes names that an enclosing transaction keeps.
        List<Lease> parts = lease.parts();
        try (OwnTransaction own = OwnTransaction.borrow(source, new Transaction.Subject(parts.get(0), maxIdle, wait))) {
            own.open();
            own.scope().setOwnLock(lock, lease);
            T value = own.<Lease, T, E>commit(lease, (held, connection) -> {
                if (parts.size() == 1) {
                    return work.run(held, connection);
                }
                return new JoinedLock(WorkScope.working(), lock, maxIdle, wait).run(held, work);
            }, any -> null);
            lease.noteSettled();
            return value;
        }
    }
}
