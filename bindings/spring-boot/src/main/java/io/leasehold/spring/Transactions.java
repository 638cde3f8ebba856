package io.leasehold.spring;

import io.leasehold.Lease;
import io.leasehold.LeaseLostException;
import io.leasehold.SpringLocks;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;
import org.springframework.transaction.NoTransactionException;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/** What the starter does about a lock inside a transaction. It needs spring-tx only if the application has that. */
final class Transactions {
    private static final boolean IS_PRESENT = ClassUtils.isPresent(
            "org.springframework.transaction.support.TransactionSynchronizationManager",
            Transactions.class.getClassLoader());
    /** JTA may end a transaction on another thread, so each map is concurrent. */
    private static final ThreadLocal<Map<String, Holding>> KEPT = ThreadLocal.withInitial(ConcurrentHashMap::new);

    private Transactions() {
    }

    /** Returns whether this thread has a transaction. */
    static boolean isActive() {
        return IS_PRESENT && TransactionSynchronizationManager.isActualTransactionActive();
    }

    /** Returns whether this thread has a transaction that may still commit changes. */
    static boolean isOpen() {
        return isActive() && TransactionSynchronizationManager.isSynchronizationActive()
                && !TransactionSynchronizationManager.isCurrentTransactionReadOnly();
    }

    /** Leaves the release of a lease that the core does not keep to the end of this thread's open transaction. */
    static void holdUntilEnd(Lease lease, Runnable release) {
        confirmBeforeCommit(lease);
        Hold.register(lease, false, release);
    }

    /** Like {@link #holdUntilEnd}, for a lease that is not reentrant. Later calls find it with {@link #kept}. */
    static void keepUntilEnd(LockUse use, Lease lease) {
        Map<String, Holding> kept = KEPT.get();
        Holding holding = new Holding(Optional.of(lease), use.access(), use.limit());
        Set<String> names = holding.names();
        holdUntilEnd(lease, () -> {
            names.forEach(kept::remove);
            lease.close();
        });
        names.forEach(name -> kept.put(name, holding));
    }

    static Optional<Holding> kept(String name) {
        return Optional.ofNullable(KEPT.get().get(name));
    }

    /**
     * Makes this thread's transaction, if it has one, roll back if the lease is lost by its commit. A job or an
     * idempotent call is released before its caller's transaction ends, which is no loss.
     */
    static void checkBeforeCommit(Lease lease, boolean isCallers) {
        if (isOpen()) {
            Hold.register(lease, isCallers, () -> { });
        }
    }

    /** Makes this thread's transaction, if it has one, roll back if the store says that the lease was broken. */
    static void confirmBeforeCommit(Lease lease) {
        aroundCommit(() -> SpringLocks.confirm(lease), () -> { });
    }

    /** Makes the commit of this thread's transaction, if it has one, throw and roll back. */
    static void forbidCommit(RuntimeException refusal) {
        aroundCommit(() -> {
            throw refusal;
        }, () -> { });
    }

    /** Calls back around the commit of this thread's transaction, if it has one. An exception before it rolls back. */
    static void aroundCommit(Runnable before, Runnable after) {
        if (isOpen()) {
            AroundCommit.register(before, after);
        }
    }

    /** Calls back after this thread's transaction, if it has one, with whether that is known to have committed. */
    static void afterCompletion(Consumer<Boolean> callback) {
        if (isOpen()) {
            AfterCompletion.register(callback);
        }
    }

    /** Returns whether the innermost {@code @Transactional} method is nested, and has asked for its rollback. */
    static boolean rollsBackToSavepoint() {
        return isOpen() && Savepoints.isRollingBack();
    }

    private static final class Savepoints {
        static boolean isRollingBack() {
            try {
                TransactionStatus status = TransactionAspectSupport.currentTransactionStatus();
                return status.hasSavepoint() && status.isRollbackOnly();
            } catch (NoTransactionException notAnnotated) {
                return false;
            }
        }
    }

    private record AfterCompletion(Consumer<Boolean> callback) implements TransactionSynchronization {
        static void register(Consumer<Boolean> callback) {
            TransactionSynchronizationManager.registerSynchronization(new AfterCompletion(callback));
        }

        @Override
        public void afterCompletion(int status) {
            callback.accept(status == STATUS_COMMITTED);
        }
    }

    private record AroundCommit(Runnable before, Runnable after) implements TransactionSynchronization {
        static void register(Runnable before, Runnable after) {
            TransactionSynchronizationManager.registerSynchronization(new AroundCommit(before, after));
        }

        @Override
        public void beforeCommit(boolean readOnly) {
            before.run();
        }

        @Override
        public void afterCommit() {
            after.run();
        }
    }

    private record Hold(Lease lease, boolean mayBeReleased, Runnable release) implements TransactionSynchronization {
        static void register(Lease lease, boolean mayBeReleased, Runnable release) {
            TransactionSynchronizationManager.registerSynchronization(new Hold(lease, mayBeReleased, release));
        }

        /** Rolls back if the lock is lost. */
        @Override
        public void beforeCommit(boolean readOnly) {
            try {
                lease.check();
            } catch (LeaseLostException lost) {
                if (!mayBeReleased || lost.reason() != LeaseLostException.Reason.RELEASED) {
                    throw lost;
                }
            }
        }

        @Override
        public void afterCompletion(int status) {
            release.run();
        }
    }
}
