package io.leasehold.spring;

import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.core.annotation.AnnotationUtils;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** Fails the start of an application in which a {@link Locked} method would run unlocked, or could not be called. */
final class LockedValidator implements BeanPostProcessor, SmartInitializingSingleton {
    private final ConfigurableListableBeanFactory beans;
    private final Map<Class<?>, List<Method>> checked = new ConcurrentHashMap<>();

    LockedValidator(ConfigurableListableBeanFactory beans) {
        this.beans = beans;
    }

    @Override
    public Object postProcessBeforeInitialization(Object bean, String name) {
        lockedMethods(bean);
        return bean;
    }

    /** Finds the beans that were created before Spring could give them a proxy. */
    @Override
    public void afterSingletonsInstantiated() {
        for (String name : beans.getSingletonNames()) {
            Object bean = beans.getSingleton(name);
            if (bean != null && !lockedMethods(bean).isEmpty() && !isIntercepted(bean) && !isMock(bean)) {
                throw new IllegalStateException("the @Locked methods of the bean " + name + " would run unlocked,"
                        + " because it has no proxy. If a post-processor depends on it, inject it there with @Lazy.");
            }
        }
    }

    private List<Method> lockedMethods(Object bean) {
        Class<?> type = ClassUtils.getUserClass(AopProxyUtils.ultimateTargetClass(bean));
        List<Method> methods = checked.get(type);
        if (methods == null) {
            methods = !AnnotationUtils.isCandidateClass(type, Locked.class) ? List.of()
                    : List.of(ReflectionUtils.getUniqueDeclaredMethods(type, ReflectionUtils.USER_DECLARED_METHODS
                            .and(method -> LockedMethod.annotation(method).isPresent())));
            methods.forEach(method -> beans.getBean(LockedAdvisor.class).describe(method, type));
            SelfCalls.warn(type, methods);
            checked.put(type, methods);
        }
        return methods;
    }

    private static boolean isIntercepted(Object bean) {
        if (!(bean instanceof Advised proxy)) {
            return false;
        }
        // The target of a scoped or lazy proxy is a bean of its own.
        return !proxy.getTargetSource().isStatic() || isIntercepted(AopProxyUtils.getSingletonTarget(bean))
                || Arrays.stream(proxy.getAdvisors()).anyMatch(LockedAdvisor.class::isInstance);
    }

    /** A test's {@code @MockitoBean} is registered without a proxy, and runs no code of the method. */
    private static boolean isMock(Object bean) {
        try {
            Class<?> mockito =
                    ClassUtils.forName("org.mockito.internal.util.MockUtil", bean.getClass().getClassLoader());
            return (Boolean) mockito.getMethod("isMock", Object.class).invoke(null, bean);
        } catch (ReflectiveOperationException withoutMockito) {
            return false;
        }
    }
}
