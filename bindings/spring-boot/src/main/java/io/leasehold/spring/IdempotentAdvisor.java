package io.leasehold.spring;

import io.leasehold.IdempotentCall;
import io.leasehold.Lease;
import java.lang.reflect.Method;
import java.util.function.UnaryOperator;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.core.env.Environment;

/** Sends the calls of {@link Idempotent} methods through {@link IdempotentCall}. */
final class IdempotentAdvisor extends MethodAdvisor<IdempotentMethod> {
    private final Codecs codecs;

    IdempotentAdvisor(BeanFactory beans, Environment environment) {
        super(Idempotent.class, beans, environment);
        codecs = new Codecs(beans);
    }

    /** Outside {@link Locked}, whose lock a repeated call does not need. */
    @Override
    public int getOrder() {
        return ORDER - 1;
    }

    @Override
    IdempotentMethod read(Method method, Class<?> beanClass, UnaryOperator<String> placeholders) {
        return IdempotentMethod.of(method, beanClass, placeholders);
    }

    @Override
    Object invoke(IdempotentMethod method, MethodInvocation invocation) throws Throwable {
        EventLoops.warnIfBlocked(method.title());
        IdempotentCall call = method.call(client(), properties(), invocation.getArguments());
        try {
            if (Codecs.isText(method.result())) {
                return call.run(lease -> (String) proceed(lease, invocation));
            }
            return call.run(codecs.of(method.result()), lease -> proceed(lease, invocation));
        } catch (InterruptedException interrupt) {
            throw Body.forInterrupt(interrupt, invocation.getMethod(), method.title() + " was interrupted");
        }
    }

    private static Object proceed(Lease lease, MethodInvocation invocation) throws Exception {
        try {
            return CurrentLease.proceedWith(new Holding(lease, Access.EXCLUSIVE), invocation::proceed);
        } catch (Throwable failure) {
            throw Body.asException(failure);
        }
    }
}
