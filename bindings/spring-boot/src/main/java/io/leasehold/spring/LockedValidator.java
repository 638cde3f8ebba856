package io.leasehold.spring;

import java.lang.annotation.Annotation;
import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.core.annotation.AnnotationUtils;
import org.springframework.scheduling.annotation.ScheduledAnnotationBeanPostProcessor;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** Fails the start of an application in which an annotated method would run unlocked, or could not be called. */
final class LockedValidator implements BeanPostProcessor, SmartInitializingSingleton {
    private static final List<Kind> KINDS = List.of(
            new Kind(Locked.class, LockedAdvisor.class),
            new Kind(LockedJob.class, JobAdvisor.class),
            new Kind(Idempotent.class, IdempotentAdvisor.class));

    private final ConfigurableListableBeanFactory beans;
    private final Map<Class<?>, List<Kind>> checked = new ConcurrentHashMap<>();
    /** Bean names with their kinds. A prototype is created many times, and is checked once. */
    private final Set<List<Object>> seen = ConcurrentHashMap.newKeySet();

    private record Kind(Class<? extends Annotation> annotation, Class<? extends MethodAdvisor<?>> advisor) {
    }

    LockedValidator(ConfigurableListableBeanFactory beans) {
        this.beans = beans;
    }

    @Override
    public Object postProcessBeforeInitialization(Object bean, String name) {
        for (Kind kind : kindsOf(bean)) {
            if (seen.add(Arrays.asList(name, kind))) {
                refuseContainerCalls(typeOf(bean), name, kind);
            }
        }
        return bean;
    }

    /** Finds the beans that were created before Spring could give them a proxy. */
    @Override
    public void afterSingletonsInstantiated() {
        for (String name : beans.getSingletonNames()) {
            Object bean = beans.getSingleton(name);
            for (Kind kind : bean == null ? List.<Kind>of() : kindsOf(bean)) {
                // A test's @MockitoBean is registered without a proxy, and runs no code of the method.
                if (!isIntercepted(bean, kind) && !Mocks.isMock(bean)) {
                    throw new IllegalStateException("the @" + kind.annotation().getSimpleName() + " methods of the"
                            + " bean " + name + " would run unlocked, because it has no proxy. If a post-processor"
                            + " depends on it, inject it there with @Lazy.");
                }
            }
        }
    }

    /** Returns the annotations that a bean's methods have, and checks them the first time. */
    private List<Kind> kindsOf(Object bean) {
        Class<?> type = typeOf(bean);
        List<Kind> kinds = checked.get(type);
        if (kinds == null) {
            kinds = KINDS.stream().filter(kind -> check(type, kind)).toList();
            checked.put(type, kinds);
        }
        return kinds;
    }

    /** Returns whether the class has a method of this kind. */
    private boolean check(Class<?> type, Kind kind) {
        if (!AnnotationUtils.isCandidateClass(type, kind.annotation())) {
            return false;
        }
        List<Method> methods = methodsOf(type, kind);
        for (Method method : methods) {
            beans.getBean(kind.advisor()).describe(method, type);
            if (Declarations.annotations(method).get(kind.annotation()).getBoolean("db")) {
                RollbackRules.checkDeclared(Declarations.title(kind.annotation(), method), method, type, beans);
            }
            if (kind.annotation() == Locked.class) {
                LockedMethod.refuseIfScheduled(method);
            } else if (kind.annotation() == LockedJob.class) {
                checkScheduling(Declarations.title(LockedJob.class, method));
            }
        }
        SelfCalls.refuse(type, kind.annotation(), methods);
        return !methods.isEmpty();
    }

    private void refuseContainerCalls(Class<?> type, String name, Kind kind) {
        BeanDefinition definition = beans.containsBeanDefinition(name) ? beans.getMergedBeanDefinition(name) : null;
        for (Method method : methodsOf(type, kind)) {
            ContainerCalls.find(kind.annotation(), method, type, definition)
                    .ifPresent(details -> Reports.refuse("work-without-lock", details));
        }
    }

    private static Class<?> typeOf(Object bean) {
        return ClassUtils.getUserClass(AopProxyUtils.ultimateTargetClass(bean));
    }

    private static List<Method> methodsOf(Class<?> type, Kind kind) {
        return List.of(ReflectionUtils.getUniqueDeclaredMethods(type, ReflectionUtils.USER_DECLARED_METHODS
                .and(method -> Declarations.annotations(method).isPresent(kind.annotation()))));
    }

    /** Tests often leave scheduling off on purpose, so that is only a warning, also under {@code strict}. */
    private void checkScheduling(String title) {
        String[] processors = beans.getBeanNamesForType(ScheduledAnnotationBeanPostProcessor.class, true, false);
        if (processors.length == 0) {
            Reports.ofDeclaration(LockedJob.class, "schedule-cannot-fire", false, Map.of("name", title,
                    "cause", "because scheduling is not enabled",
                    "advice", "put @EnableScheduling on a configuration class"));
        }
        for (String name : processors) {
            if (!beans.isTypeMatch(name, JobSchedulingProcessor.class)) {
                throw new IllegalStateException(title + " would run on every node in turn, because the bean " + name
                        + " schedules it. Replace that bean with @EnableScheduling and a SchedulingConfigurer.");
            }
        }
    }

    private static boolean isIntercepted(Object bean, Kind kind) {
        if (!(bean instanceof Advised proxy)) {
            return false;
        }
        // The target of a scoped or lazy proxy is a bean of its own.
        return !proxy.getTargetSource().isStatic() || isIntercepted(AopProxyUtils.getSingletonTarget(bean), kind)
                || Arrays.stream(proxy.getAdvisors()).anyMatch(kind.advisor()::isInstance);
    }
}
