package io.leasehold.spring;

import io.leasehold.SpringWork;
import java.lang.reflect.AccessibleObject;
import java.lang.reflect.Method;
import java.lang.reflect.UndeclaredThrowableException;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.Advisor;
import org.springframework.transaction.interceptor.TransactionInterceptor;

/**
 * Reaches the database of an {@link Idempotent} method without calling the method, so that a repeat needs no lock.
 *
 * <p>Only the method's transaction advice knows its manager, so this runs that advice alone. Advice of the application
 * between the annotation and the method may choose a tenant's database or schema. With such advice, the call reads its
 * row under its lease, inside all advice, like a first call.
 */
final class MethodRoute implements SpringWork.Route {
    private final String title;
    private final MethodInvocation invocation;
    private final boolean isJoined;
    /** It is {@code null} if only a call of the method would reach the right database. */
    private final TransactionInterceptor advice;

    MethodRoute(String title, DatabaseUse db, TransactionInterceptor advice, MethodInvocation invocation) {
        this.title = title;
        this.invocation = invocation;
        this.advice = advice;
        // The entity manager of open-in-view would keep the connection of a read while the call waits.
        boolean usesCallersConnection = Transactions.isActive() ? !db.isAlwaysNew() : LoadedObjects.hasEntityManager();
        isJoined = advice == null || usesCallersConnection;
    }

    /** Returns the route through the advice that runs inside {@code own}. */
    static MethodRoute inside(Advisor own, String title, DatabaseUse db, MethodInvocation invocation) {
        return new MethodRoute(title, db, AdviceChain.of(invocation).transactionAdviceAlone(own), invocation);
    }

    @Override
    public boolean isJoined() {
        return isJoined;
    }

    /** Without the advice, this is asked only while the store is down. The call then fails with the store's error. */
    @Override
    public void lend(SpringWork.Look look) {
        if (advice == null) {
            return;
        }
        try {
            advice.invoke(new Replacement(invocation, () -> lookInTransaction(title, look)));
        } catch (RuntimeException | Error failure) {
            throw failure;
        } catch (Throwable failure) {
            throw new UndeclaredThrowableException(failure);
        }
    }

    /** Reads a row on the connection of the transaction advice that is running. */
    static void lookInTransaction(String title, SpringWork.Look look) {
        Statements.run(title, () -> {
            BoundConnection bound = BoundConnection.current(title);
            look.on(bound.connection());
            if (bound.status().isNewTransaction()) {
                // A committed read could conflict at SERIALIZABLE, and Spring's rollback would detach entities.
                bound.connection().rollback();
            }
        });
    }

    /** A call of the method that runs other code instead. */
    private record Replacement(MethodInvocation original, Runnable code) implements MethodInvocation {
        @Override
        public Method getMethod() {
            return original.getMethod();
        }

        @Override
        public Object[] getArguments() {
            return original.getArguments();
        }

        @Override
        public Object proceed() {
            code.run();
            return null;
        }

        @Override
        public Object getThis() {
            return original.getThis();
        }

        @Override
        public AccessibleObject getStaticPart() {
            return original.getStaticPart();
        }
    }
}
