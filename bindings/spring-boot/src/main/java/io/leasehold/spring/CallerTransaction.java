package io.leasehold.spring;

import io.leasehold.SpringScope;
import java.util.HashMap;
import java.util.Map;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Tells whether an annotated method has run in its caller's transaction. It observes that and reads no propagation,
 * because the effect of one depends on the transaction manager and on the order of the advisors.
 */
final class CallerTransaction {
    private static final ThreadLocal<CallerTransaction> INNERMOST = new ThreadLocal<>();

    private final MethodInvocation invocation;
    private final boolean exists = Transactions.isOpen();
    /** A test's own transaction exists, and so does one whose commit has happened, but neither is in progress. */
    private final boolean isInProgress = exists && SpringScope.isTransactionOpen();
    /** The connections and sessions that were bound to the caller's thread. */
    private final Map<Object, Object> resources = new HashMap<>();
    private Phase phase = Phase.BEFORE_BODY;
    private boolean isSuspended;
    private boolean isJoined;
    private Runnable onJoin = () -> { };

    private enum Phase { BEFORE_BODY, IN_BODY, AFTER_BODY }

    /** One instance serves all calls, so that a long batch adds only one entry to its transaction. */
    private enum Suspensions implements TransactionSynchronization {
        LISTENER;

        static void listen() {
            TransactionSynchronizationManager.registerSynchronization(LISTENER);
        }

        @Override
        public void suspend() {
            tell(true);
        }

        @Override
        public void resume() {
            tell(false);
        }

        private static void tell(boolean isSuspended) {
            CallerTransaction caller = INNERMOST.get();
            if (caller != null) {
                caller.isSuspended = isSuspended;
            }
        }
    }

    private CallerTransaction(MethodInvocation invocation) {
        this.invocation = invocation;
        if (exists) {
            resources.putAll(TransactionSynchronizationManager.getResourceMap());
            Suspensions.listen();
        }
    }

    /** Runs the advice of one annotation. All annotations of a call share an instance. */
    static Object around(MethodInvocation invocation, Body advice) throws Throwable {
        CallerTransaction outer = INNERMOST.get();
        if (outer != null && outer.invocation == invocation) {
            return advice.proceed();
        }
        MethodCall.begin(invocation);
        INNERMOST.set(new CallerTransaction(invocation));
        try {
            return advice.proceed();
        } finally {
            INNERMOST.set(outer);
        }
    }

    /** Returns the instance of the call whose advice is running. */
    static CallerTransaction current() {
        return INNERMOST.get();
    }

    /** Runs the method's own code, inside the advice of its transaction. */
    static Object observe(Body body) throws Throwable {
        CallerTransaction caller = INNERMOST.get();
        if (caller == null || !caller.exists || caller.phase == Phase.IN_BODY) {
            return body.proceed();
        }
        caller.isJoined |= !caller.isSuspended || caller.isAnyResourceBound();
        if (caller.isJoined) {
            caller.onJoin.run();
        }
        caller.phase = Phase.IN_BODY;
        try {
            return body.proceed();
        } finally {
            caller.phase = Phase.AFTER_BODY;
        }
    }

    /** Returns whether this thread's transaction had begun before the innermost call. */
    static boolean isCurrent() {
        CallerTransaction caller = INNERMOST.get();
        return caller != null && caller.exists && !caller.isSuspended;
    }

    /** Returns whether the innermost call has come from a transaction that is a test's own, or has committed. */
    static boolean isOnlyNominal() {
        CallerTransaction caller = INNERMOST.get();
        return caller != null && caller.exists && !caller.isInProgress;
    }

    boolean exists() {
        return exists;
    }

    boolean isInProgress() {
        return isInProgress;
    }

    boolean isJoined() {
        return isJoined;
    }

    /** Calls back before the method's own code, if that runs in the caller's transaction. */
    void onJoin(Runnable callback) {
        onJoin = callback;
    }

    /** The transaction of another manager suspends the caller's, but can still write through its connection. */
    private boolean isAnyResourceBound() {
        Map<Object, Object> bound = TransactionSynchronizationManager.getResourceMap();
        return resources.entrySet().stream().anyMatch(resource -> bound.get(resource.getKey()) == resource.getValue());
    }
}
