package io.leasehold.spring;

import io.leasehold.SpringWork;
import java.util.List;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionManager;
import org.springframework.transaction.interceptor.DefaultTransactionAttribute;
import org.springframework.transaction.interceptor.RollbackRuleAttribute;
import org.springframework.transaction.interceptor.RuleBasedTransactionAttribute;
import org.springframework.transaction.interceptor.TransactionAttribute;
import org.springframework.transaction.interceptor.TransactionInterceptor;

/**
 * Runs the work of a {@link LeaseholdTemplate} through the same chain as an annotated method: the advice that takes the
 * lease, Spring's transaction advice, and {@link CommitCheckAdvisor}. So both follow the same rules, and can be nested.
 */
final class TemplateProxy {
    private final TransactionInterceptor transactionAdvice;
    private final Target proxy;

    /** The method that stands for an annotated one. */
    interface Target {
        Object run(MethodInterceptor leaseAdvice, Body work) throws Throwable;
    }

    TemplateProxy(TransactionManager manager, TransactionDefinition definition) {
        TransactionAttribute attribute = attributeOf(definition);
        transactionAdvice = new TransactionInterceptor(manager, (method, type) -> attribute);
        ProxyFactory factory = new ProxyFactory();
        factory.setInterfaces(Target.class);
        factory.setTarget((Target) (leaseAdvice, work) -> finished(work.proceed()));
        factory.addAdvice((MethodInterceptor) TemplateProxy::takeLease);
        factory.addAdvice(transactionAdvice);
        factory.addAdvice(new CommitCheckAdvisor().getAdvice());
        proxy = (Target) factory.getProxy(Target.class.getClassLoader());
    }

    TransactionInterceptor transactionAdvice() {
        return transactionAdvice;
    }

    /** Returns the way to a job's row. {@code isJoined} says that the job's work would join an open transaction. */
    SpringWork.Route route(String title, boolean isJoined) {
        return new SpringWork.Route() {
            @Override
            public boolean isJoined() {
                return isJoined;
            }

            @Override
            public void lend(SpringWork.Look look) {
                Runnable read = () -> MethodRoute.lookInTransaction(title, look);
                ProxyFactory factory = new ProxyFactory(Runnable.class, transactionAdvice);
                factory.setTarget(read);
                ((Runnable) factory.getProxy(Target.class.getClassLoader())).run();
            }
        };
    }

    Object run(MethodInterceptor leaseAdvice, Body work) throws Exception {
        try {
            return proxy.run(leaseAdvice, work);
        } catch (Throwable failure) {
            throw Body.asException(failure);
        }
    }

    private static Object takeLease(MethodInvocation invocation) throws Throwable {
        MethodInterceptor leaseAdvice = (MethodInterceptor) invocation.getArguments()[0];
        return CallerTransaction.around(invocation, () -> leaseAdvice.invoke(invocation));
    }

    /** An annotated method has this check at startup, but a lambda declares no type. */
    private static Object finished(Object value) {
        if (DeferredWork.isUnfinished(value)) {
            throw new IllegalArgumentException("db cannot cover the work of a " + value.getClass().getName()
                    + ", which goes on outside the transaction. Return the finished value.");
        }
        return value;
    }

    private static TransactionAttribute attributeOf(TransactionDefinition definition) {
        DefaultTransactionAttribute attribute = new RuleBasedTransactionAttribute(
                definition.getPropagationBehavior(), List.of(new RollbackRuleAttribute(Throwable.class)));
        attribute.setIsolationLevel(definition.getIsolationLevel());
        attribute.setTimeout(definition.getTimeout());
        attribute.setName(definition.getName() == null ? LeaseholdTemplate.class.getName() : definition.getName());
        return attribute;
    }
}
