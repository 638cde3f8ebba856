package io.leasehold.spring;

import java.util.AbstractMap.SimpleEntry;
import java.util.ArrayList;
import java.util.Collection;
import java.util.IdentityHashMap;
import java.util.Iterator;
import java.util.LinkedList;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.CollectionEntry;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.persister.collection.CollectionPersister;
import org.hibernate.type.Type;

/** A collection of an entity that Hibernate had loaded when a lease began. */
@SuppressWarnings({"deprecation", "removal"}) // The replacements of its types are missing in Hibernate 6.
final class LoadedCollection {
    private final SessionImplementor session;
    private final LoadedEntity owner;
    private final int attribute;
    private final PersistentCollection<?> collection;
    private final CollectionEntry entry;
    private final CollectionPersister persister;
    private final List<Map.Entry<?, ?>> elementsAtLease;

    private LoadedCollection(SessionImplementor session, LoadedEntity owner, int attribute,
            PersistentCollection<?> collection, CollectionEntry entry) {
        this.session = session;
        this.owner = owner;
        this.attribute = attribute;
        this.collection = collection;
        this.entry = entry;
        persister = entry.getLoadedPersister();
        elementsAtLease = elementsOf(collection);
    }

    static List<LoadedCollection> of(SessionImplementor session, LoadedEntity owner) {
        List<LoadedCollection> loaded = new ArrayList<>();
        Object[] values = owner.persister().getValues(owner.entity());
        for (int index = 0; index < values.length; index++) {
            if (values[index] instanceof PersistentCollection<?> collection && collection.wasInitialized()) {
                CollectionEntry entry = session.getPersistenceContextInternal().getCollectionEntry(collection);
                if (entry != null && entry.getLoadedPersister() != null) {
                    loaded.add(new LoadedCollection(session, owner, index, collection, entry));
                }
            }
        }
        return loaded;
    }

    String role() {
        return persister.getRole();
    }

    /** Returns whether the collection now has the elements that it has in a current copy of its owner. */
    boolean refreshFrom(Object ownerCopy) {
        Object stored = owner.persister().getValue(ownerCopy, attribute);
        List<Map.Entry<?, ?>> loaded = snapshot();
        if (stored == null || haveSameElements(loaded, elementsOf(stored))) {
            return true;
        }
        if (!WholeCollections.contain(entry) || collection.isDirty() || !haveSameElements(loaded, elementsAtLease)) {
            return false;
        }
        persister.getCollectionType().replace(stored, collection, session, owner.entity(), new IdentityHashMap<>());
        entry.postInitialize(collection, session);
        collection.clearDirty();
        return true;
    }

    /** A read leaves no trace, so this looks for a change of the collection, of its owner, or of a possible element. */
    boolean seemsUsed(Stream<Object> writtenEntities) {
        Class<?> elementClass = persister.getElementType().getReturnedClass();
        return !haveSameElements(elementsAtLease, elementsOf(collection))
                || writtenEntities.anyMatch(entity -> entity == owner.entity() || elementClass.isInstance(entity));
    }

    /** Returns the elements as the database last had them. The snapshot of a set is a map. */
    private List<Map.Entry<?, ?>> snapshot() {
        Object snapshot = collection.getStoredSnapshot();
        if (snapshot == null) {
            return elementsAtLease;
        }
        return elementsOf(snapshot instanceof Map<?, ?> map && !(collection instanceof Map) ? map.values() : snapshot);
    }

    /** Returns each element with its key, which is {@code null} except in a map. */
    private static List<Map.Entry<?, ?>> elementsOf(Object container) {
        List<Map.Entry<?, ?>> elements = new ArrayList<>();
        if (container instanceof Map<?, ?> map) {
            map.forEach((key, value) -> elements.add(new SimpleEntry<>(key, value)));
        } else {
            ((Collection<?>) container).forEach(value -> elements.add(new SimpleEntry<>(null, value)));
        }
        return elements;
    }

    private boolean haveSameElements(List<Map.Entry<?, ?>> first, List<Map.Entry<?, ?>> second) {
        if (first.size() != second.size()) {
            return false;
        }
        List<Map.Entry<?, ?>> unmatched = new LinkedList<>(second);
        return first.stream().allMatch(element -> removeMatch(unmatched, element));
    }

    private boolean removeMatch(List<Map.Entry<?, ?>> candidates, Map.Entry<?, ?> element) {
        for (Iterator<Map.Entry<?, ?>> rest = candidates.iterator(); rest.hasNext();) {
            Map.Entry<?, ?> candidate = rest.next();
            if (areEqual(persister.getIndexType(), candidate.getKey(), element.getKey())
                    && areEqual(persister.getElementType(), candidate.getValue(), element.getValue())) {
                rest.remove();
                return true;
            }
        }
        return false;
    }

    private boolean areEqual(Type type, Object first, Object second) {
        return first == second || first != null && second != null && type.isEqual(first, second, session.getFactory());
    }
}
