package io.leasehold.spring;

import io.leasehold.Lease;
import io.leasehold.SpringWork;
import java.util.List;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.Pointcut;
import org.springframework.aop.support.ComposablePointcut;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.aop.support.annotation.AnnotationMatchingPointcut;

/**
 * Ties the transaction of an annotated method to its leases, so that a loss rolls it back. It must run inside the
 * transaction's advisor. Both have the lowest precedence, so the bean that is registered later is the inner one.
 * Aspects without an order run inside this one, and {@link InnermostAdvice} inside those.
 */
final class CommitCheckAdvisor extends DefaultPointcutAdvisor {
    static final String ROLLED_BACK = "its transaction was rolled back";

    private static final long serialVersionUID = 1L;

    CommitCheckAdvisor() {
        super(pointcut(), (MethodInterceptor) CommitCheckAdvisor::invoke);
    }

    static Pointcut pointcut() {
        return new ComposablePointcut(new AnnotationMatchingPointcut(null, Locked.class, true))
                .union(new AnnotationMatchingPointcut(null, LockedJob.class, true))
                .union(new AnnotationMatchingPointcut(null, Idempotent.class, true));
    }

    private static Object invoke(MethodInvocation invocation) throws Throwable {
        Returns returns = Returns.of(invocation.getMethod());
        if (returns.isReactive() && !Transactions.isActive()) {
            return ReactiveCall.checkedAtEnd(returns, new LaterInvocation(invocation));
        }
        MethodCall call = MethodCall.of(invocation);
        Holding own = call.holdings().isEmpty() ? null : call.holdings().get(call.holdings().size() - 1);
        if (own != null && !CurrentLease.isUnder(own)) {
            return CurrentLease.proceedWith(own, () -> invoke(invocation));
        }
        List<Lease> leases = call.leasesWith(CurrentLease.innermost());
        // A retry may have swallowed the interrupt of a loss.
        leases.forEach(Lease::check);
        boolean isCallers = CallerTransaction.isCurrent();
        if (isCallers ? !CallerTransaction.isOnlyNominal() : !Transactions.isActive()) {
            call.refuseIfDoneBeforeCommit();
        }
        if (!isCallers) {
            Transactions.afterCompletion(isCommitted -> {
                call.setUndone(isCommitted ? null : ROLLED_BACK);
                if (isCommitted) {
                    leases.forEach(SpringWork::noteCommit);
                }
            });
        }
        try {
            Object value = CallerTransaction.observe(() -> call.proceed(invocation));
            if (isCallers && Transactions.rollsBackToSavepoint()) {
                call.setUndone(ROLLED_BACK);
            }
            return value;
        } finally {
            // Registered last, these follow the method's own callbacks, which may take long.
            checkBeforeCommit(call, leases, isCallers);
        }
    }

    private static void checkBeforeCommit(MethodCall call, List<Lease> leases, boolean isCallers) {
        for (Lease lease : leases) {
            boolean isUnrelated = isCallers && call.isUnrelated(lease);
            if (!isUnrelated && !call.isBackedByRow(lease)) {
                Transactions.checkBeforeCommit(lease, isCallers);
            }
        }
        // A caller's transaction confirms the leases that it keeps.
        if (!isCallers) {
            call.unfenced().ifPresent(Transactions::confirmBeforeCommit);
        }
    }
}
