package io.leasehold.spring;

import java.lang.reflect.Method;
import java.time.Duration;
import java.util.Optional;
import java.util.Set;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.AnnotationTransactionAttributeSource;
import org.springframework.util.ClassUtils;

/**
 * The checked attributes {@code db} and {@code maxIdle}, which is {@code null} unless it is set. {@code isAlwaysNew}
 * says that the method never joins its caller's transaction.
 */
record DatabaseUse(Duration maxIdle, boolean isAlwaysNew) {
    /** Returns nothing without {@code db}. Throws {@link IllegalArgumentException} if the method cannot use that. */
    static Optional<DatabaseUse> of(String title, boolean db, String maxIdle, Method method, Class<?> beanClass) {
        Optional<Duration> limit = Declarations.duration("maxIdle", maxIdle);
        if (!db) {
            if (limit.isPresent()) {
                throw new IllegalArgumentException("maxIdle needs db = true.");
            }
            return Optional.empty();
        }
        requireJdbc();
        if (Returns.of(method) != Returns.VALUE) {
            throw new IllegalArgumentException("db cannot cover the work of a future, a Mono or a Flux, which goes on"
                    + " outside the transaction. Annotate a method that returns the finished value.");
        }
        return Optional.of(Transactional.require(title, limit.orElse(null), method, beanClass));
    }

    static void refuseBoth(boolean db, boolean withoutDb) {
        if (db && withoutDb) {
            throw new IllegalArgumentException("db and withoutDb contradict each other. Remove one of the two.");
        }
    }

    static void requireJdbc() {
        if (!ClassUtils.isPresent("org.springframework.jdbc.core.JdbcTemplate", DatabaseUse.class.getClassLoader())) {
            throw new IllegalArgumentException("db needs JDBC. Add spring-boot-starter-jdbc or -data-jpa.");
        }
    }

    /** This class is loaded only if the application has spring-tx. */
    static final class Transactional {
        private static final Set<Integer> ALWAYS_IN_ONE = Set.of(
                TransactionDefinition.PROPAGATION_REQUIRED, TransactionDefinition.PROPAGATION_REQUIRES_NEW,
                TransactionDefinition.PROPAGATION_NESTED, TransactionDefinition.PROPAGATION_MANDATORY);

        static DatabaseUse require(String title, Duration maxIdle, Method method, Class<?> beanClass) {
            TransactionDefinition definition =
                    new AnnotationTransactionAttributeSource(false).getTransactionAttribute(method, beanClass);
            if (definition == null) {
                throw new IllegalArgumentException("db needs a transaction. Add @Transactional.");
            }
            RollbackRules.check(title, definition, type -> RollbackRules.canThrow(method, type));
            return require(maxIdle, definition);
        }

        static DatabaseUse require(Duration maxIdle, TransactionDefinition definition) {
            if (definition.isReadOnly() || !ALWAYS_IN_ONE.contains(definition.getPropagationBehavior())) {
                throw new IllegalArgumentException("db needs a transaction that can write. Remove readOnly, and use"
                        + " the propagation REQUIRED, REQUIRES_NEW, NESTED or MANDATORY.");
            }
            return new DatabaseUse(
                    maxIdle, definition.getPropagationBehavior() == TransactionDefinition.PROPAGATION_REQUIRES_NEW);
        }
    }
}
