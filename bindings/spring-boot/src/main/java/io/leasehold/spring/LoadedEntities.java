package io.leasehold.spring;

import java.util.Map;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/** Warns of JPA entities that were loaded before a lock. JPA returns those again, instead of the current rows. */
final class LoadedEntities {
    private static final String HOLDER = "org.springframework.orm.jpa.EntityManagerHolder";
    private static final ClassLoader LOADER = LoadedEntities.class.getClassLoader();
    /** It is {@code null} in an application without JPA. */
    private static final Class<?> HOLDER_CLASS =
            ClassUtils.isPresent(HOLDER, LOADER) ? ClassUtils.resolveClassName(HOLDER, LOADER) : null;

    private LoadedEntities() {
    }

    /** Warns once for each place. */
    static void warn(String place) {
        if (areBound()) {
            Transactions.warnOnce("loaded-before-lock", place, Map.of("function", place, "session", "EntityManager",
                    "advice", "set spring.jpa.open-in-view=false"));
        }
    }

    /** Returns whether this thread has an entity manager, as a request does with open-in-view. */
    static boolean hasManager() {
        return HOLDER_CLASS != null && TransactionSynchronizationManager.getResourceMap().values().stream()
                .anyMatch(HOLDER_CLASS::isInstance);
    }

    static boolean areBound() {
        return HOLDER_CLASS != null && TransactionSynchronizationManager.getResourceMap().values().stream()
                .filter(HOLDER_CLASS::isInstance).anyMatch(LoadedEntities::hasEntities);
    }

    /** JPA has no way to ask, so this knows only Hibernate's. */
    private static boolean hasEntities(Object holder) {
        try {
            Object session = new Reflected(new Reflected(holder).call("getEntityManager")).call("getDelegate");
            return (Integer) new Reflected(new Reflected(session).call("getStatistics")).call("getEntityCount") > 0;
        } catch (RuntimeException otherProvider) {
            return false;
        }
    }
}
