package io.leasehold;

import java.util.LinkedHashSet;
import java.util.Optional;
import java.util.Set;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** A transaction that the application has begun with Spring. This class is loaded only if it has spring-tx. */
final class SpringTransaction extends Keeper implements TransactionSynchronization {
    private static final String PACKAGE = "org.springframework.transaction.";
    private static final String AFTER_COMMIT = PACKAGE + "support.TransactionSynchronizationUtils.invokeAfterCommit";
    /** The methods through which the application enters a transaction, and the one that runs callbacks after it. */
    private static final Set<String> BOUNDARIES = Set.of(AFTER_COMMIT, PACKAGE + "support.TransactionTemplate.execute",
            PACKAGE + "interceptor.TransactionAspectSupport.invokeWithinTransaction");
    private static final Optional<Class<?>> TEST_TRANSACTION =
            Spring.find("org.springframework.test.context.transaction.TestTransaction");

    private final Set<Lease> watched = new LinkedHashSet<>();
    private boolean isSuspended;
    private boolean isOver;

    private SpringTransaction() {
    }

    /**
     * Returns whether this thread's transaction is the application's, and may still commit changes. Spring shows one
     * as active also in {@code afterCommit} and throughout a transactional test, so only the stack can tell.
     */
    static boolean mayCommit() {
        if (!TransactionSynchronizationManager.isActualTransactionActive()
                || !TransactionSynchronizationManager.isSynchronizationActive()
                || TransactionSynchronizationManager.isCurrentTransactionReadOnly()) {
            return false;
        }
        Optional<String> innermost = StackWalker.getInstance().walk(frames -> frames
                .filter(frame -> frame.getClassName().startsWith(PACKAGE))
                .map(frame -> frame.getClassName() + "." + frame.getMethodName())
                .filter(BOUNDARIES::contains).findFirst());
        return innermost.isPresent() ? !innermost.get().equals(AFTER_COMMIT) : !isBegunByTest();
    }

    /** Returns the keeper of this thread's transaction, which {@link #mayCommit} must have found. */
    static Keeper keeper() {
        for (Keeper known : known()) {
            if (known instanceof SpringTransaction transaction && !transaction.isSuspended && !transaction.isOver) {
                return known;
            }
        }
        SpringTransaction transaction = new SpringTransaction();
        TransactionSynchronizationManager.registerSynchronization(transaction);
        return transaction;
    }

    @Override
    public void suspend() {
        isSuspended = true;
    }

    @Override
    public void resume() {
        isSuspended = false;
    }

    /** Rolls back if a lock is lost. */
    @Override
    public void beforeCommit(boolean readOnly) {
        watched.forEach(Lease::confirm);
    }

    /** Spring does not call {@link #suspend} for a transaction that another callback begins in afterCompletion. */
    @Override
    public void beforeCompletion() {
        isOver = true;
    }

    @Override
    public void afterCompletion(int status) {
        end();
    }

    @Override
    boolean hasSnapshot() {
        return Spring.HAS_JDBC && SpringJdbc.hasSnapshot();
    }

    @Override
    void watch(Lease part) {
        watched.add(part);
    }

    private static boolean isBegunByTest() {
        try {
            return TEST_TRANSACTION.isPresent() && (Boolean) TEST_TRANSACTION.get().getMethod("isActive").invoke(null);
        } catch (ReflectiveOperationException unknown) {
            return false;
        }
    }
}
