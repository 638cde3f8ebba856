package io.leasehold.spring;

import io.leasehold.Lease;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/** What the starter does about a lock inside a transaction. It needs spring-tx only if the application has that. */
final class Transactions {
    private static final Log LOG = LogFactory.getLog("io.leasehold.spring.transactions");
    private static final boolean IS_PRESENT = ClassUtils.isPresent(
            "org.springframework.transaction.support.TransactionSynchronizationManager",
            Transactions.class.getClassLoader());
    private static final Set<String> WARNED = ConcurrentHashMap.newKeySet();

    private Transactions() {
    }

    /** Returns whether this thread has a transaction that may still commit changes. */
    static boolean isOpen() {
        return IS_PRESENT && TransactionSynchronizationManager.isActualTransactionActive()
                && TransactionSynchronizationManager.isSynchronizationActive()
                && !TransactionSynchronizationManager.isCurrentTransactionReadOnly();
    }

    /** Leaves the release to the end of this thread's transaction. Returns false if there is none. */
    static boolean holdUntilEnd(LockedMethod method, Lease lease, Runnable release) {
        if (!isOpen()) {
            return false;
        }
        warnOnce(method.title(), () -> method.title() + " was called inside a transaction. It keeps its lock until that"
                + " ends, but the transaction may see data from before the lock. Put @Locked on the method that begins"
                + " the transaction.");
        Hold.register(lease, release);
        return true;
    }

    /** Makes this thread's transaction, if it has one, roll back if the lease is lost by its commit. */
    static void checkBeforeCommit(Lease lease) {
        if (isOpen()) {
            Hold.register(lease, () -> { });
        }
    }

    static void warnOnce(String place, Supplier<String> message) {
        if (WARNED.add(place)) {
            LOG.warn(message.get());
        }
    }

    private record Hold(Lease lease, Runnable release) implements TransactionSynchronization {
        static void register(Lease lease, Runnable release) {
            TransactionSynchronizationManager.registerSynchronization(new Hold(lease, release));
        }

        /** Rolls back if the lock is lost. */
        @Override
        public void beforeCommit(boolean readOnly) {
            lease.check();
        }

        @Override
        public void afterCompletion(int status) {
            release.run();
        }
    }
}
