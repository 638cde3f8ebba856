package io.leasehold.spring;

import io.leasehold.Leasehold;
import java.lang.annotation.Annotation;
import java.lang.reflect.Method;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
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

/**
 * Intercepts the methods that have one of the starter's annotations.
 *
 * @param <M> a checked declaration
 */
abstract class MethodAdvisor<M> implements PointcutAdvisor, Ordered {
    /** Outside transactions and caches, which have the lowest precedence, and inside Spring Security's checks. */
    static final int ORDER = Ordered.LOWEST_PRECEDENCE - 1000;

    private final Class<? extends Annotation> annotation;
    private final Pointcut pointcut;
    private final MethodInterceptor interceptor = this::intercept;
    private final Map<MethodClassKey, M> methods = new ConcurrentHashMap<>();
    private final Environment environment;
    // Advisors are created before the post-processors that these beans need.
    private final Supplier<Leasehold> client;
    private final Supplier<LeaseholdProperties> properties;

    MethodAdvisor(Class<? extends Annotation> annotation, BeanFactory beans, Environment environment) {
        this.annotation = annotation;
        this.environment = environment;
        pointcut = new AnnotationMatchingPointcut(null, annotation, true);
        client = SingletonSupplier.of(() -> beans.getBean(StarterClient.class).get());
        properties = SingletonSupplier.of(() -> beans.getBean(LeaseholdProperties.class));
    }

    /** Checks a declaration, and throws {@link IllegalStateException} for a mistake. */
    abstract M read(Method method, Class<?> beanClass, UnaryOperator<String> placeholders);

    abstract Object invoke(M method, MethodInvocation invocation) throws Throwable;

    abstract Optional<DatabaseUse> databaseUse(M method);

    @Override
    public Pointcut getPointcut() {
        return pointcut;
    }

    @Override
    public Advice getAdvice() {
        return interceptor;
    }

    Leasehold client() {
        return client.get();
    }

    LeaseholdProperties properties() {
        return properties.get();
    }

    boolean isStrict() {
        return Reports.isStrict(environment);
    }

    /** Returns whether any method with this annotation has {@code db}. */
    boolean hasDatabaseUse() {
        return methods.values().stream().anyMatch(method -> databaseUse(method).isPresent());
    }

    M describe(Method method, Class<?> beanClass) {
        return methods.computeIfAbsent(new MethodClassKey(method, beanClass), key -> {
            Method specific = AopUtils.getMostSpecificMethod(method, beanClass);
            return read(Declarations.annotations(specific).isPresent(annotation) ? specific : method, beanClass,
                    environment::resolveRequiredPlaceholders);
        });
    }

    private Object intercept(MethodInvocation invocation) throws Throwable {
        Object target = invocation.getThis();
        Method method = invocation.getMethod();
        M declared = describe(method, target == null ? method.getDeclaringClass() : target.getClass());
        return CallerTransaction.around(invocation, () -> invoke(declared, invocation));
    }
}
