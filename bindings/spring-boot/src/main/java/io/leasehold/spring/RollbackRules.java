package io.leasehold.spring;

import io.leasehold.Mistakes.Moment;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.springframework.objenesis.SpringObjenesis;
import org.springframework.transaction.interceptor.DelegatingTransactionAttribute;
import org.springframework.transaction.interceptor.NoRollbackRuleAttribute;
import org.springframework.transaction.interceptor.RollbackRuleAttribute;
import org.springframework.transaction.interceptor.RuleBasedTransactionAttribute;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.interceptor.TransactionAttribute;
import org.springframework.util.ClassUtils;

/** Reports a {@code @Transactional} that would commit after an exception, where {@code db} rolls back. */
final class RollbackRules {
    private static final SpringObjenesis INSTANCES = new SpringObjenesis();

    private final String title;
    /** It includes the application's defaults, such as {@code rollbackOn = ALL_EXCEPTIONS}. */
    private final TransactionAttribute attribute = Current.attribute();

    /** Only a subclass may ask for the current attribute. */
    private abstract static class Current extends TransactionAspectSupport {
        static TransactionAttribute attribute() {
            TransactionAttribute current = currentTransactionInfo().getTransactionAttribute();
            // Spring wraps the declaration to give the transaction a name, which hides its rules.
            if (current instanceof DelegatingTransactionAttribute
                    && new Reflected(current).fieldOfSpring("targetAttribute") instanceof TransactionAttribute named) {
                return named;
            }
            return current;
        }
    }

    /** Call it inside the transaction's advice. */
    RollbackRules(String title) {
        this.title = title;
    }

    /** Call it before the method. A rule for a checked exception counts only if the method declares that. */
    void checkDeclaration(Method method) {
        findCommitting(method).ifPresent(exception -> report(exception, Moment.DURING));
    }

    /** Finds what no declaration shows, such as a checked exception of Kotlin. The caller still gets the exception. */
    void checkThrown(Throwable failure) {
        if (commitsAfter(failure)) {
            report(failure.getClass().getName(), Moment.AFTER);
        }
    }

    private boolean commitsAfter(Throwable failure) {
        return !attribute.rollbackOn(failure);
    }

    private Optional<String> findCommitting(Method method) {
        List<Class<?>> declared = Arrays.asList(method.getExceptionTypes());
        for (Class<?> type : declared) {
            if (!Modifier.isAbstract(type.getModifiers()) && commitsAfter((Throwable) INSTANCES.newInstance(type))) {
                return Optional.of(type.getName());
            }
        }
        if (!(attribute instanceof RuleBasedTransactionAttribute rules)) {
            return Optional.empty();
        }
        return rules.getRollbackRules().stream().filter(NoRollbackRuleAttribute.class::isInstance)
                .filter(rule -> typeOf(rule, method).map(type -> canThrow(declared, type)).orElse(true))
                .map(RollbackRuleAttribute::getExceptionName).findFirst();
    }

    private static boolean canThrow(List<Class<?>> declared, Class<?> type) {
        return RuntimeException.class.isAssignableFrom(type) || type.isAssignableFrom(RuntimeException.class)
                || Error.class.isAssignableFrom(type) || declared.stream().anyMatch(it -> it.isAssignableFrom(type));
    }

    /** Returns nothing for a rule that has only a part of a name, which may fit any exception. */
    private static Optional<Class<?>> typeOf(RollbackRuleAttribute rule, Method method) {
        try {
            return Optional.of(
                    ClassUtils.forName(rule.getExceptionName(), method.getDeclaringClass().getClassLoader()));
        } catch (ClassNotFoundException pattern) {
            return Optional.empty();
        }
    }

    private void report(String exception, Moment moment) {
        Reports.ofTransaction("commit-after-exception", moment, false, title, Map.of("function", title,
                "declaration", "a @Transactional that would commit after " + exception,
                "advice", "set rollbackFor = Exception.class and no noRollbackFor; to commit, catch the exception in"
                        + " the method and return a result"));
    }
}
