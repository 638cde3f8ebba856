package io.leasehold;

import java.sql.Connection;
import javax.sql.DataSource;

/**
 * A transaction of Spring that has {@link SpringWork}, and the locks that last until its end. This is public only for
 * the starter, and may change.
 */
public final class SpringScope {
    private final WorkScope scope;

    /**
     * Makes a transaction known to the locks of this thread. {@link #end} must follow.
     *
     * @param source where its connection is from, or {@code null} if that is not known
     * @param connection its connection
     */
    public SpringScope(DataSource source, Connection connection) {
        scope = new WorkScope(source, connection, true);
    }

    /** {@return whether this thread is inside any work with <code>db</code>, even if its transaction is suspended} */
    public static boolean isInsideWork() {
        return WorkScope.isInsideWork();
    }

    /** {@return whether the work that this thread is doing is in Spring's current transaction} */
    public static boolean isWorking() {
        WorkScope working = WorkScope.working();
        return working != null && working.isSprings();
    }

    /**
     * Begins the work of a lock that will end with {@link #keep} or {@link #lend}.
     *
     * @param lock the lock
     * @param lease its lease
     */
    public static void begin(LeaseLock lock, Lease lease) {
        lock.beginInWork(lease);
    }

    /**
     * Leaves the release of a lock without {@code db} to the transaction whose work this thread is doing.
     *
     * @param lock the lock
     * @param lease its lease, which the caller still closes
     * @return whether there is such a transaction, and the lock is exclusive
     */
    public static boolean keep(LeaseLock lock, Lease lease) {
        return lock.keepInWork(lease);
    }

    /**
     * Lets later locks borrow the lease of a lock with {@code db}, whose work in Spring's current transaction is over.
     *
     * @param lock the lock
     * @param lease its lease, which the caller closes after the transaction
     */
    public static void lend(LeaseLock lock, Lease lease) {
        WorkScope current = WorkScope.ofSpring();
        if (current != null && !lease.isReleased() && current.keep(lock, lease)) {
            lease.block().leave();
        }
    }

    /**
     * Notes that Spring has suspended or resumed the transaction.
     *
     * @param isSuspended whether it is suspended
     */
    public void setSuspended(boolean isSuspended) {
        scope.setSuspended(isSuspended);
    }

    /** Throws if a lock that has joined the transaction forbids its commit. */
    public void check() {
        scope.check();
    }

    /** Notes that the commit or the rollback is next. */
    public void noteEnding() {
        scope.noteEnding();
    }

    /** Releases the locks, and throws nothing. */
    public void end() {
        scope.end();
    }

    WorkScope scope() {
        return scope;
    }
}
