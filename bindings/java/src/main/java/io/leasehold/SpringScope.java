package io.leasehold;

import java.sql.Connection;
import javax.sql.DataSource;

/**
 * A transaction of Spring that has {@link SpringWork}, and the locks that last until its end. This is public only for
 * the starter, and may change.
 */
public final class SpringScope {
    private final WorkScope scope;

    /** Brings what the transaction's ORMs have loaded up to date. */
    @FunctionalInterface
    public interface Refresher {
        /**
         * Runs once a lock has joined the transaction.
         *
         * @param lease the lock's lease
         * @return what could not be refreshed, or {@code null}
         */
        LoadedData refresh(Lease lease);
    }

    /** The objects that an ORM has loaded before a lock, and that may be out of date. */
    public interface LoadedData extends AutoCloseable {
        /** Reports it as a mistake if the lock's work has written one of them. */
        void check();

        @Override
        void close();
    }

    /**
     * Makes a transaction known to the locks of this thread. {@link #end} must follow.
     *
     * @param source where its connection is from, or {@code null} if that is not known
     * @param connection its connection
     */
    public SpringScope(DataSource source, Connection connection) {
        this(source, connection, lease -> null);
    }

    /**
     * Like {@link #SpringScope(DataSource, Connection)}, for a transaction that may have an ORM.
     *
     * @param source where its connection is from, or {@code null} if that is not known
     * @param connection its connection
     * @param refresher serves the locks that join it with {@code in(dataSource)}
     */
    public SpringScope(DataSource source, Connection connection, Refresher refresher) {
        scope = new WorkScope(source, connection, refresher);
    }

    /** {@return whether Spring's transaction is the application's, and may still commit changes} */
    public static boolean isTransactionOpen() {
        return Spring.isTransactionOpen();
    }

    /**
     * Refuses a call or a job without {@code db} inside an open transaction.
     *
     * @param name its name
     * @param advice the fix
     */
    public static void refuseUnrecordedWork(String name, String advice) {
        Keeper.refuseUnrecordedWork(name, advice);
    }

    /**
     * Treats a lease that was acquired {@linkplain LeaseLock#withoutDb() apart} as a lock without {@code db} inside
     * this thread's transactions. They keep it, or it is refused.
     *
     * @param lock the lock, without that option
     * @param lease its lease, which the caller still closes
     */
    public static void begin(LeaseLock lock, Lease lease) {
        if (!lease.parts().stream().allMatch(Lease::isKept)) {
            lock.refuseOldSnapshot();
        }
        lock.keepInTransactions(lease);
    }

    /**
     * Leaves the release of a lock with {@code db} to Spring's current transaction, which its work has joined.
     *
     * @param lock the lock
     * @param lease its lease, which the caller still closes
     * @return whether that transaction has work with {@code db}, and keeps the lease
     */
    public static boolean keepFenced(LeaseLock lock, Lease lease) {
        WorkScope current = WorkScope.ofSpring();
        if (current == null || lease.isReleased() || !current.keep(lock, lease)) {
            return false;
        }
        current.takeOver(lease);
        return true;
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
