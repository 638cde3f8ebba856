package io.leasehold.spring;

import java.sql.Blob;
import java.sql.Clob;
import java.util.Arrays;
import java.util.IdentityHashMap;
import java.util.Optional;
import org.hibernate.LockMode;
import org.hibernate.bytecode.enhance.spi.LazyPropertyInitializer;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.spi.Status;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.type.CompositeType;
import org.hibernate.type.OneToOneType;
import org.hibernate.type.Type;

/**
 * An entity as it was when a lease began. It is refreshed one attribute at a time, because Hibernate's own refresh
 * would discard the application's changes, cascade into other entities, and reload collections without their filters.
 */
final class LoadedEntity {
    private final SessionImplementor session;
    private final Object entity;
    private final EntityEntry entry;
    private final EntityPersister persister;
    private final Type[] types;
    private Object[] valuesAtLease;

    LoadedEntity(SessionImplementor session, Object entity, EntityEntry entry) {
        this.session = session;
        this.entity = entity;
        this.entry = entry;
        persister = entry.getPersister();
        types = persister.getPropertyTypes();
        valuesAtLease = copyValues();
    }

    Object entity() {
        return entity;
    }

    Object id() {
        return entry.getId();
    }

    EntityPersister persister() {
        return persister;
    }

    /**
     * Optimistic locking, by a version or by the loaded values, makes a stale write fail, and a refresh would defeat
     * it. A row that this transaction has locked or written cannot change.
     */
    boolean canBeStale() {
        return !persister.isVersioned() && !persister.optimisticLockStyle().isAllOrDirty() && !hasRowLock();
    }

    boolean hasRowLock() {
        return entry.getLockMode().greaterThan(LockMode.OPTIMISTIC_FORCE_INCREMENT);
    }

    /** Returns whether the application has refreshed the entity by itself, or detached it. */
    boolean isReplaced() {
        return entry.getStatus() == Status.MANAGED
                && session.getPersistenceContextInternal().getEntry(entity) != entry;
    }

    /** Returns whether the entity was changed or removed under the lease. */
    boolean isWritten() {
        if (entry.getStatus() == Status.DELETED || entry.getStatus() == Status.GONE) {
            return true;
        }
        Object[] values = persister.getValues(entity);
        for (int index = 0; index < types.length; index++) {
            if (isChanged(index, valuesAtLease[index], values[index])) {
                return true;
            }
        }
        return false;
    }

    /** Returns the name of an attribute that both the application and the database have changed since the load. */
    Optional<String> findConflict(Object copy) {
        Object[] loaded = entry.getLoadedState();
        Object[] stored = persister.getValues(copy);
        for (int index = 0; index < types.length; index++) {
            if (isOutdated(index, stored[index]) && differ(index, loaded[index], valuesAtLease[index])) {
                return Optional.of(persister.getPropertyNames()[index]);
            }
        }
        return Optional.empty();
    }

    /** Returns the name of an attribute that has no {@code equals}, so that nothing shows who has changed it. */
    Optional<String> findIncomparable() {
        for (int index = 0; index < types.length; index++) {
            Object value = entry.getLoadedState()[index];
            if (isPlain(index, value) && !isComparable(index, value)) {
                return Optional.of(persister.getPropertyNames()[index]);
            }
        }
        return Optional.empty();
    }

    /** Takes the attributes that the application has not changed from a copy of the current row. */
    void refreshFrom(Object copy) {
        Object[] loaded = entry.getLoadedState();
        Object[] stored = persister.getValues(copy);
        for (int index = 0; index < types.length; index++) {
            if (isOutdated(index, stored[index]) && !differ(index, loaded[index], valuesAtLease[index])) {
                Object old = persister.getValue(entity, index);
                Object value = types[index].replace(stored[index], old, session, entity, new IdentityHashMap<>());
                persister.setValue(entity, index, value);
                loaded[index] = types[index].deepCopy(value, session.getFactory());
            }
        }
        valuesAtLease = copyValues();
    }

    private boolean isOutdated(int index, Object stored) {
        return isPlain(index, stored) && isChanged(index, entry.getLoadedState()[index], stored);
    }

    private boolean isChanged(int index, Object before, Object after) {
        return before != after && isComparable(index, before) && differ(index, before, after);
    }

    private Object[] copyValues() {
        Object[] values = persister.getValues(entity);
        for (int index = 0; index < types.length; index++) {
            if (isPlain(index, values[index])) {
                values[index] = types[index].deepCopy(values[index], session.getFactory());
            }
        }
        return values;
    }

    private boolean isComparable(int index, Object value) {
        return isPlain(index, value) && !differ(index, value, types[index].deepCopy(value, session.getFactory()));
    }

    /** Returns whether a value is in memory, and belongs to the entity's own row. */
    private boolean isPlain(int index, Object value) {
        return value != LazyPropertyInitializer.UNFETCHED_PROPERTY && !(value instanceof Blob || value instanceof Clob)
                && !(types[index] instanceof OneToOneType) && !hasCollection(types[index]);
    }

    private boolean differ(int index, Object first, Object second) {
        if (first == null || second == null) {
            return first != second;
        }
        return !types[index].isEqual(first, second, session.getFactory());
    }

    private static boolean hasCollection(Type type) {
        return type.isCollectionType() || type instanceof CompositeType parts
                && Arrays.stream(parts.getSubtypes()).anyMatch(LoadedEntity::hasCollection);
    }
}
