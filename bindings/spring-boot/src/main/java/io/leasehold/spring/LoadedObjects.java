package io.leasehold.spring;

import io.leasehold.Lease;
import io.leasehold.Mistakes.Moment;
import io.leasehold.SpringScope;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/**
 * What this thread's ORMs have loaded before a lease. They return those objects again, instead of the current rows.
 * MyBatis's cache is simply cleared. Entities are refreshed or watched; JPA has no way to list them, so this knows only
 * Hibernate's.
 */
final class LoadedObjects implements SpringScope.LoadedData {
    static final String JPA_HOLDER = "org.springframework.orm.jpa.EntityManagerHolder";
    static final String HIBERNATE_SESSION = "org.hibernate.engine.spi.SessionImplementor";

    /** These are {@code null} in an application without that library. */
    private static final Class<?> JPA = find(JPA_HOLDER);
    private static final Class<?> HIBERNATE = find(HIBERNATE_SESSION);
    private static final Class<?> MYBATIS = find("org.mybatis.spring.SqlSessionHolder");

    private final String title;
    private final boolean isStrict;
    private final List<LoadedEntities> sessions = new ArrayList<>();

    /** Each treatment is a lambda, because a method reference would need Hibernate's classes at once. */
    private LoadedObjects(String title, boolean isStrict, Consumer<LoadedEntities> treatment) {
        this.title = title;
        this.isStrict = isStrict;
        for (Object holder : bound(MYBATIS)) {
            new Reflected(new Reflected(holder).call("getSqlSession")).call("clearCache");
        }
        if (HIBERNATE != null) {
            bound(JPA).forEach(holder -> LoadedEntities.of(holder).ifPresent(sessions::add));
        }
        try {
            sessions.forEach(treatment);
        } catch (RuntimeException | Error failure) {
            close();
            throw failure;
        }
    }

    /** For a lock with {@code db}, after its fence. */
    static LoadedObjects refresh(String title, Lease lease) {
        return new LoadedObjects(title, false, entities -> entities.refresh(lease.tokens().keySet()));
    }

    /** For a lock without {@code db}, which sends no statement in the application's transaction. */
    static LoadedObjects watch(String title, boolean isStrict) {
        return new LoadedObjects(title, isStrict, entities -> entities.watch());
    }

    /** For an idempotent call, whose method may lock a row and get an entity that was loaded before. */
    static LoadedObjects watchRowLocks(String title) {
        return new LoadedObjects(title, false, entities -> entities.watchRowLocks());
    }

    /** Returns whether this thread has a session of an ORM. */
    static boolean arePossible() {
        return hasEntityManager() || !bound(MYBATIS).isEmpty();
    }

    /** Returns whether this thread has an entity manager, as a request does with open-in-view. */
    static boolean hasEntityManager() {
        return !bound(JPA).isEmpty();
    }

    /** Returns whether an entity manager of this thread may have changes that it has not flushed. */
    static boolean haveChanges() {
        return bound(JPA).stream().anyMatch(holder -> HIBERNATE == null || LoadedEntities.haveChanges(holder));
    }

    @Override
    public void check() {
        // Without a transaction around the method, its writes are committed by now.
        Moment moment = Transactions.isOpen() ? Moment.BEFORE : Moment.AFTER;
        for (LoadedEntities session : sessions) {
            session.findStaleUse().ifPresent(use -> Reports.ofTransaction(use.mistake(), moment, isStrict, title,
                    Map.of("function", title, use.detail(), use.subject(), "cause", use.cause(),
                            "advice", "load it only under the lock, and not in a caller's transaction or with"
                                    + " spring.jpa.open-in-view")));
        }
    }

    @Override
    public void close() {
        sessions.forEach(entities -> entities.close());
    }

    private static List<Object> bound(Class<?> holder) {
        return holder == null ? List.of()
                : TransactionSynchronizationManager.getResourceMap().values().stream().filter(holder::isInstance)
                        .toList();
    }

    private static Class<?> find(String name) {
        ClassLoader loader = LoadedObjects.class.getClassLoader();
        return ClassUtils.isPresent(name, loader) ? ClassUtils.resolveClassName(name, loader) : null;
    }
}
