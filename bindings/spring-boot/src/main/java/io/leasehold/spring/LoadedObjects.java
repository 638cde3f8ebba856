package io.leasehold.spring;

import io.leasehold.ConfigException;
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

    private static final String LOAD_LATER =
            "load it only under the lock, and not in a caller's transaction or with spring.jpa.open-in-view";
    /** What this thread watches for methods that have no transaction around them, and may commit several. */
    private static final ThreadLocal<List<LoadedObjects>> OUTSIDE_TRANSACTIONS =
            ThreadLocal.withInitial(ArrayList::new);

    private final String title;
    private final String advice;
    private final List<LoadedEntities> sessions = new ArrayList<>();

    /** Each treatment is a lambda, because a method reference would need Hibernate's classes at once. */
    private LoadedObjects(String title, String advice, Consumer<LoadedEntities> treatment) {
        this.title = title;
        this.advice = advice;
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
        if (!sessions.isEmpty() && !Transactions.isOpen()) {
            OUTSIDE_TRANSACTIONS.get().add(this);
        }
    }

    /** For a lock with {@code db}, after its fence. */
    static LoadedObjects refresh(String title, Lease lease) {
        if (HIBERNATE != null) {
            bound(JPA).forEach(holder -> LoadedEntities.watchCollections(holder));
        }
        return new LoadedObjects(title, LOAD_LATER, entities -> entities.refresh(lease.tokens().keySet()));
    }

    /** For a lock without {@code db}, which sends no statement in the application's transaction. */
    static LoadedObjects watch(String title) {
        String advice = LOAD_LATER + "; or set db = true, or withoutDb = true if the lock does not protect it";
        return new LoadedObjects(title, advice, entities -> entities.watch());
    }

    /** For an idempotent call, whose method may lock a row and get an entity that was loaded before. */
    static LoadedObjects watchRowLocks(String title) {
        String advice = "reload it with entityManager.refresh(entity, PESSIMISTIC_WRITE), or " + LOAD_LATER;
        return new LoadedObjects(title, advice, entities -> entities.watchRowLocks());
    }

    /** Stops a transaction that a locked method has begun itself, if it would write an old entity. */
    static void checkBeforeInnerCommit() {
        OUTSIDE_TRANSACTIONS.get().forEach(loaded -> loaded.report(Moment.BEFORE));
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

    /** Throws if the work has used old data. The transaction then cannot commit, even if a caller catches that. */
    @Override
    public void check() {
        try {
            report(Transactions.isOpen() ? Moment.BEFORE : Moment.AFTER);
        } catch (ConfigException refusal) {
            Transactions.forbidCommit(refusal);
            throw refusal;
        }
    }

    /** Checks work also if it fails, because Spring commits after a checked exception, and a caller may catch any. */
    Object checkAfter(Body work) throws Throwable {
        Object value;
        try {
            value = work.proceed();
        } catch (Exception failure) {
            try {
                check();
            } catch (RuntimeException refusal) {
                failure.addSuppressed(refusal);
            }
            throw failure;
        }
        check();
        return value;
    }

    @Override
    public void close() {
        OUTSIDE_TRANSACTIONS.get().remove(this);
        sessions.forEach(entities -> entities.close());
    }

    private void report(Moment moment) {
        for (LoadedEntities session : sessions) {
            session.findStaleUse().ifPresent(use -> Reports.ofTransaction(use.mistake(), moment, title,
                    Map.of("function", title, use.detail(), use.subject(), "cause", use.cause(), "advice", advice)));
        }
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
