package io.leasehold.spring;

import java.lang.annotation.Annotation;
import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Stream;
import org.springframework.beans.factory.Aware;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.InitializingBean;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.support.AbstractBeanDefinition;
import org.springframework.util.ClassUtils;

/** Finds the annotated methods that Spring calls on the bean itself, and not on its proxy. */
final class ContainerCalls {
    private static final List<String> CREATION = List.of(
            "jakarta.annotation.PostConstruct", "javax.annotation.PostConstruct",
            "jakarta.annotation.Resource", "jakarta.inject.Inject",
            "org.springframework.beans.factory.annotation.Autowired",
            "org.springframework.beans.factory.annotation.Value");
    private static final List<String> DESTRUCTION =
            List.of("jakarta.annotation.PreDestroy", "javax.annotation.PreDestroy");

    private ContainerCalls() {
    }

    /** Returns the details if Spring calls a method so. {@code definition} is {@code null} for an inner bean. */
    static Optional<Map<String, String>> find(
            Class<? extends Annotation> annotation, Method method, Class<?> type, BeanDefinition definition) {
        AbstractBeanDefinition named = definition instanceof AbstractBeanDefinition it ? it : null;
        String title = Declarations.title(annotation, method);
        if (hasAny(method, CREATION) || isOf(InitializingBean.class, method, type) || isOf(Aware.class, method, type)
                || named != null && isNamed(method, named.getInitMethodNames())) {
            return Optional.of(Map.of("function", title,
                    "cause", "Spring calls it to set up the bean, which has no proxy yet",
                    "advice", "call it from an ApplicationRunner, or make it an"
                            + " @EventListener(ContextRefreshedEvent.class)"));
        }
        if (hasAny(method, DESTRUCTION) || isOf(DisposableBean.class, method, type)
                || isDestroyMethod(method, type, named == null ? null : named.getDestroyMethodNames())) {
            return Optional.of(Map.of("function", title,
                    "cause", "Spring calls it to destroy the bean, and that call bypasses the proxy",
                    "advice", "do the work in an @EventListener(ContextClosedEvent.class), or if Spring should not"
                            + " call it, rename it or set @Bean(destroyMethod = \"\")"));
        }
        return Optional.empty();
    }

    private static boolean hasAny(Method method, List<String> annotations) {
        return annotations.stream().anyMatch(Declarations.annotations(method)::isPresent);
    }

    /** Returns whether the method implements one of Spring's own interfaces that is or extends {@code callback}. */
    private static boolean isOf(Class<?> callback, Method method, Class<?> type) {
        return callback.isAssignableFrom(type) && ClassUtils.getAllInterfacesForClassAsSet(type).stream()
                .filter(callback::isAssignableFrom)
                .map(it -> ClassUtils.getMethodIfAvailable(it, method.getName(), method.getParameterTypes()))
                .anyMatch(it -> it != null && callback.isAssignableFrom(it.getDeclaringClass())
                        && it.getDeclaringClass().getName().startsWith("org.springframework."));
    }

    private static boolean isDestroyMethod(Method method, Class<?> type, String[] names) {
        boolean isInferred = names == null ? AutoCloseable.class.isAssignableFrom(type)
                : Arrays.asList(names).contains(AbstractBeanDefinition.INFER_METHOD);
        if (!isInferred) {
            return isNamed(method, names);
        }
        return !DisposableBean.class.isAssignableFrom(type) && isNamed(method,
                Stream.of("close", "shutdown").filter(name -> ClassUtils.hasMethod(type, name, new Class<?>[0]))
                        .limit(1).toArray(String[]::new));
    }

    private static boolean isNamed(Method method, String[] names) {
        return names != null && method.getParameterCount() == 0 && Arrays.asList(names).contains(method.getName());
    }
}
