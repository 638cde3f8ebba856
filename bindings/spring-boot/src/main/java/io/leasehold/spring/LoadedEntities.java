package io.leasehold.spring;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.hibernate.CacheMode;
import org.hibernate.Filter;
import org.hibernate.FlushMode;
import org.hibernate.Hibernate;
import org.hibernate.JDBCException;
import org.hibernate.LockMode;
import org.hibernate.Session;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.spi.Status;
import org.hibernate.internal.FilterImpl;
import org.hibernate.persister.entity.EntityPersister;
import org.springframework.orm.jpa.EntityManagerHolder;

/** The entities that one Hibernate session has loaded before a lease. This class is loaded only with Hibernate. */
final class LoadedEntities {
    /** A batch that locks each of its entities in turn must not read all of them again for each lock. */
    private static final int MOST_REFRESHED = 100;
    /** The leases of this thread whose work is running. What an inner one refreshes is current for those too. */
    private static final ThreadLocal<List<LoadedEntities>> RUNNING = ThreadLocal.withInitial(CopyOnWriteArrayList::new);

    private final List<LoadedEntities> running = RUNNING.get();
    private final SessionImplementor session;
    private final List<LoadedEntity> entities;
    /** Why each entity that may be out of date was not refreshed. */
    private final Map<Object, String> stale = new IdentityHashMap<>();
    private final List<LoadedCollection> staleCollections = new ArrayList<>();
    private StaleUse conflict;
    private boolean needsRowLock;

    /** What the report of a mistake needs. {@code detail} is the catalogue's name for {@code subject}. */
    record StaleUse(String mistake, String detail, String subject, String cause) {
        static StaleUse of(LoadedEntity loaded, String cause) {
            return new StaleUse("stale-object", "type", loaded.persister().getEntityName(), cause);
        }
    }

    private LoadedEntities(SessionImplementor session, List<LoadedEntity> entities) {
        this.session = session;
        this.entities = entities;
        running.add(this);
    }

    /** Returns nothing if the session has no entities, or is not Hibernate's. Otherwise {@link #close} must follow. */
    static Optional<LoadedEntities> of(Object holder) {
        if (!(delegateOf((EntityManagerHolder) holder) instanceof SessionImplementor session)) {
            return Optional.empty();
        }
        List<LoadedEntity> entities = new ArrayList<>();
        for (Map.Entry<Object, EntityEntry> managed : entriesOf(session)) {
            EntityEntry entry = managed.getValue();
            if (entry.getStatus() == Status.MANAGED && entry.isExistsInDatabase() && entry.getLoadedState() != null) {
                entities.add(new LoadedEntity(session, managed.getKey(), entry));
            }
        }
        return entities.isEmpty() ? Optional.empty() : Optional.of(new LoadedEntities(session, entities));
    }

    /** A lock with {@code db} that no annotation declares, such as a template's, is known only from its first use. */
    static void watchCollections(Object holder) {
        if (delegateOf((EntityManagerHolder) holder) instanceof SessionImplementor session) {
            WholeCollections.watch(session.getFactory());
        }
    }

    static boolean haveChanges(Object holder) {
        return !(delegateOf((EntityManagerHolder) holder) instanceof SessionImplementor session) || session.isDirty();
    }

    void watch() {
        entities.forEach(loaded -> suspect(loaded, "only a lock with db = true refreshes entities"));
    }

    void watchRowLocks() {
        needsRowLock = true;
        entities.forEach(loaded -> suspect(loaded, "a row lock does not reload an entity"));
    }

    /** Refreshes the entities, or in a large session those whose ids are in the lock's names. */
    void refresh(Set<String> names) {
        List<LoadedEntity> chosen = new ArrayList<>();
        for (LoadedEntity loaded : entities) {
            if (entities.size() > MOST_REFRESHED && !isNamed(loaded, names)) {
                suspect(loaded, "its session has more than " + MOST_REFRESHED + " entities");
            } else if (loaded.canBeStale() || !LoadedCollection.of(session, loaded).isEmpty()) {
                chosen.add(loaded);
            }
        }
        if (chosen.isEmpty()) {
            return;
        }
        try {
            refresh(chosen);
        } catch (JDBCException failure) {
            throw failure;
        } catch (RuntimeException | LinkageError unsupported) {
            chosen.forEach(loaded -> suspect(loaded, "Hibernate has thrown " + unsupported.getClass().getName()));
        }
    }

    /** Call it after the work. */
    Optional<StaleUse> findStaleUse() {
        if (conflict != null) {
            return Optional.of(conflict);
        }
        for (LoadedEntity loaded : entities) {
            String cause = stale.get(loaded.entity());
            if (cause != null && (loaded.hasRowLock() || !needsRowLock) && !loaded.isReplaced() && loaded.isWritten()) {
                return Optional.of(StaleUse.of(loaded, cause));
            }
        }
        return staleCollections.stream().filter(collection -> collection.seemsUsed(written())).findFirst().map(
                collection -> new StaleUse("stale-collection", "collection", collection.role(),
                        "it has changes or may have a filter"));
    }

    void close() {
        running.remove(this);
    }

    /** Reads copies through a second session on the same connection, in one query for each type. */
    private void refresh(List<LoadedEntity> chosen) {
        try (Session reader = session.sessionWithOptions().connection().openSession()) {
            reader.setCacheMode(CacheMode.IGNORE);
            reader.setHibernateFlushMode(FlushMode.MANUAL);
            reader.setFetchBatchSize(MOST_REFRESHED);
            session.getLoadQueryInfluencers().getEnabledFilters().forEach((name, filter) ->
                    copyFilter(filter, reader.enableFilter(name)));
            Map<EntityPersister, List<LoadedEntity>> byType =
                    chosen.stream().collect(Collectors.groupingBy(LoadedEntity::persister));
            byType.forEach((type, group) -> refresh(group, read(reader, type, group)));
        }
    }

    private void refresh(List<LoadedEntity> group, List<?> copies) {
        for (int index = 0; index < group.size(); index++) {
            // Without a row, Hibernate fails any write of the entity.
            if (copies.get(index) != null) {
                refresh(group.get(index), Hibernate.unproxy(copies.get(index)));
            }
        }
    }

    private void refresh(LoadedEntity loaded, Object copy) {
        running.forEach(enclosing -> enclosing.stale.remove(loaded.entity()));
        if (loaded.canBeStale()) {
            loaded.findConflict(copy).ifPresent(attribute ->
                    conflict = StaleUse.of(loaded, "its " + attribute + " was changed both here and in the database"));
            loaded.findIncomparable().ifPresent(attribute -> suspect(loaded, "its " + attribute + " has no equals"));
            loaded.refreshFrom(copy);
        }
        for (LoadedCollection collection : LoadedCollection.of(session, loaded)) {
            if (!collection.refreshFrom(copy)) {
                staleCollections.add(collection);
            }
        }
    }

    private void suspect(LoadedEntity loaded, String cause) {
        if (loaded.canBeStale()) {
            stale.put(loaded.entity(), cause);
        }
    }

    /** Returns the entities that the work has changed, removed or added. */
    private Stream<Object> written() {
        Stream<Object> added = entriesOf(session).stream()
                .filter(managed -> managed.getValue().getLockMode() == LockMode.WRITE).map(Map.Entry::getKey)
                .filter(entity -> entities.stream().noneMatch(loaded -> loaded.entity() == entity));
        return Stream.concat(entities.stream().filter(LoadedEntity::isWritten).map(LoadedEntity::entity), added);
    }

    private static Object delegateOf(EntityManagerHolder holder) {
        try {
            return holder.getEntityManager().getDelegate();
        } catch (IllegalStateException closedOrStateless) {
            return null;
        }
    }

    private static List<Map.Entry<Object, EntityEntry>> entriesOf(SessionImplementor session) {
        return Arrays.asList(session.getPersistenceContextInternal().reentrantSafeEntityEntries());
    }

    private static boolean isNamed(LoadedEntity loaded, Set<String> names) {
        return names.stream().anyMatch(name -> name.contains(loaded.id().toString()));
    }

    /** Returns a copy or {@code null} for each entity. */
    @SuppressWarnings({"deprecation", "removal"}) // Hibernate 6 has no findMultiple.
    private static List<?> read(Session reader, EntityPersister type, List<LoadedEntity> group) {
        return reader.byMultipleIds(type.getEntityName()).multiLoad(group.stream().map(LoadedEntity::id).toList());
    }

    private static void copyFilter(Filter filter, Filter copy) {
        ((FilterImpl) filter).getParameters().forEach((name, value) -> {
            if (value instanceof Collection<?> values) {
                copy.setParameterList(name, values);
            } else {
                copy.setParameter(name, value);
            }
        });
    }
}
