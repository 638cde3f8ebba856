package io.leasehold.spring;

import java.lang.reflect.Method;
import java.util.function.UnaryOperator;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.core.env.Environment;

/** Sends the calls of {@link Locked} methods through {@link LockedCall}. */
final class LockedAdvisor extends MethodAdvisor<LockedMethod> {
    LockedAdvisor(BeanFactory beans, Environment environment) {
        super(Locked.class, beans, environment);
    }

    @Override
    public int getOrder() {
        return ORDER;
    }

    @Override
    LockedMethod read(Method method, Class<?> beanClass, UnaryOperator<String> placeholders) {
        return LockedMethod.of(method, beanClass, placeholders);
    }

    @Override
    Object invoke(LockedMethod method, MethodInvocation invocation) throws Throwable {
        return new LockedCall(method, invocation, client(), properties()).run();
    }
}
