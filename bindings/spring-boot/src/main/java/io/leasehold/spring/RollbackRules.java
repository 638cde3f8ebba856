package io.leasehold.spring;

import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.Map;
import java.util.Optional;
import java.util.function.Predicate;
import java.util.stream.Stream;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.core.KotlinDetector;
import org.springframework.objenesis.SpringObjenesis;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.interceptor.NoRollbackRuleAttribute;
import org.springframework.transaction.interceptor.RollbackRuleAttribute;
import org.springframework.transaction.interceptor.RuleBasedTransactionAttribute;
import org.springframework.transaction.interceptor.TransactionAttribute;
import org.springframework.transaction.interceptor.TransactionAttributeSource;
import org.springframework.util.ClassUtils;

/** Refuses a transaction that would commit after an exception, where {@code db} rolls back. */
final class RollbackRules {
    /** Spring's rules judge only an instance, and an exception may have any constructor. */
    private static final SpringObjenesis INSTANCES = new SpringObjenesis();

    private RollbackRules() {
    }

    /** {@code canThrow} says whether the work can throw an exception of a class. */
    static void check(String title, TransactionDefinition definition, Predicate<Class<?>> canThrow) {
        if (!(definition instanceof RuleBasedTransactionAttribute attribute)) {
            return;
        }
        for (RollbackRuleAttribute rule : attribute.getRollbackRules()) {
            if (rule instanceof NoRollbackRuleAttribute && typeOf(rule).map(canThrow::test).orElse(true)) {
                Reports.refuse("commit-after-exception", Map.of("function", title,
                        "declaration", "a transaction that would commit after " + rule.getExceptionName(),
                        "advice", "remove noRollbackFor; to commit, catch the exception in the method and return a"
                                + " result, or write that part in a method with REQUIRES_NEW"));
            }
        }
    }

    /**
     * Refuses a method whose checked exception no rule covers. Spring commits after such an exception, which a program
     * may rely on to keep a record of a failure. The application's own source has its defaults, such as
     * {@code rollbackOn = ALL_EXCEPTIONS}.
     */
    static void checkDeclared(String title, Method method, Class<?> beanClass, BeanFactory beans) {
        TransactionAttributeSource source = beans.getBeanProvider(TransactionAttributeSource.class).getIfUnique();
        TransactionAttribute rules = source == null ? null : source.getTransactionAttribute(method, beanClass);
        if (rules == null) {
            return;
        }
        for (Class<?> type : method.getExceptionTypes()) {
            boolean isAbstract = Modifier.isAbstract(type.getModifiers());
            if (!isAbstract && !rules.rollbackOn((Throwable) INSTANCES.newInstance(type))) {
                Reports.refuse("commit-after-exception", Map.of("function", title,
                        "declaration", "a transaction that would commit after " + type.getName(),
                        "advice", "add rollbackFor = Exception.class; to commit, catch the exception in the method and"
                                + " return a result"));
            }
        }
    }

    /** A rule of the whole class may be about a checked exception of another method. Kotlin declares none. */
    static boolean canThrow(Method method, Class<?> type) {
        Stream<Class<?>> thrown = Stream.concat(
                Stream.of(RuntimeException.class, Error.class), Stream.of(method.getExceptionTypes()));
        return KotlinDetector.isKotlinType(method.getDeclaringClass())
                || thrown.anyMatch(it -> it.isAssignableFrom(type) || type.isAssignableFrom(it));
    }

    /** Returns nothing for a rule that has only a part of a name, which may fit any exception. */
    private static Optional<Class<?>> typeOf(RollbackRuleAttribute rule) {
        try {
            return Optional.of(ClassUtils.forName(rule.getExceptionName(), null));
        } catch (ClassNotFoundException pattern) {
            return Optional.empty();
        }
    }
}
