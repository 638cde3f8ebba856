package io.leasehold.spring;

import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.Pointcut;
import org.springframework.aop.support.ComposablePointcut;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.aop.support.annotation.AnnotationMatchingPointcut;

/**
 * Rolls back the transaction of an annotated method whose lock is lost. It must run inside the transaction's
 * advisor. Both have the lowest precedence, so the bean that is registered later is the inner one.
 */
final class CommitCheckAdvisor extends DefaultPointcutAdvisor {
    private static final long serialVersionUID = 1L;

    CommitCheckAdvisor() {
        super(pointcut(), (MethodInterceptor) CommitCheckAdvisor::invoke);
    }

    private static Pointcut pointcut() {
        return new ComposablePointcut(new AnnotationMatchingPointcut(null, Locked.class, true))
                .union(new AnnotationMatchingPointcut(null, LockedJob.class, true))
                .union(new AnnotationMatchingPointcut(null, Idempotent.class, true));
    }

    private static Object invoke(MethodInvocation invocation) throws Throwable {
        Returns returns = Returns.of(invocation.getMethod());
        if (returns.isReactive() && !Transactions.isActive()) {
            return ReactiveCall.checkedAtEnd(returns, new LaterInvocation(invocation));
        }
        Transactions.checkBeforeCommit(CurrentLease.get(), CallerTransaction.isCurrent());
        return CallerTransaction.observe(invocation::proceed);
    }
}
