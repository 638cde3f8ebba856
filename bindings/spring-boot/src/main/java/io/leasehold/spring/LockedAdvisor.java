package io.leasehold.spring;

import io.leasehold.Leasehold;
import java.lang.reflect.Method;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;
import org.aopalliance.aop.Advice;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.Pointcut;
import org.springframework.aop.PointcutAdvisor;
import org.springframework.aop.support.AopUtils;
import org.springframework.aop.support.annotation.AnnotationMatchingPointcut;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.core.MethodClassKey;
import org.springframework.core.Ordered;
import org.springframework.core.env.Environment;
import org.springframework.util.function.SingletonSupplier;

/** Sends the calls of {@link Locked} methods through {@link LockedCall}. */
final class LockedAdvisor implements PointcutAdvisor, Ordered {
    /** Outside transactions and caches, which have the lowest precedence, and inside Spring Security's checks. */
    private static final int ORDER = Ordered.LOWEST_PRECEDENCE - 1000;

    private final Pointcut pointcut = new AnnotationMatchingPointcut(null, Locked.class, true);
    private final MethodInterceptor interceptor = this::invoke;
    private final Map<MethodClassKey, LockedMethod> methods = new ConcurrentHashMap<>();
    private final Environment environment;
    // Advisors are created before the post-processors that these beans need.
    private final Supplier<Leasehold> client;
    private final Supplier<LeaseholdProperties> properties;

    LockedAdvisor(BeanFactory beans, Environment environment) {
        this.environment = environment;
        client = SingletonSupplier.of(() -> beans.getBean(Leasehold.class));
        properties = SingletonSupplier.of(() -> beans.getBean(LeaseholdProperties.class));
    }

    @Override
    public Pointcut getPointcut() {
        return pointcut;
    }

    @Override
    public Advice getAdvice() {
        return interceptor;
    }

    @Override
    public int getOrder() {
        return ORDER;
    }

    LockedMethod describe(Method method, Class<?> beanClass) {
        return methods.computeIfAbsent(new MethodClassKey(method, beanClass), key -> {
            Method specific = AopUtils.getMostSpecificMethod(method, beanClass);
            return LockedMethod.of(LockedMethod.annotation(specific).isPresent() ? specific : method, beanClass,
                    environment::resolveRequiredPlaceholders);
        });
    }

    private Object invoke(MethodInvocation invocation) throws Throwable {
        Object target = invocation.getThis();
        Method method = invocation.getMethod();
        LockedMethod locked = describe(method, target == null ? method.getDeclaringClass() : target.getClass());
        return new LockedCall(locked, invocation, client.get(), properties.get()).run();
    }
}
