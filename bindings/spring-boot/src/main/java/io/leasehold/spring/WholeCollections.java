package io.leasehold.spring;

import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.PersistenceException;
import java.util.Collections;
import java.util.Set;
import java.util.WeakHashMap;
import org.apache.commons.logging.LogFactory;
import org.hibernate.engine.spi.CollectionEntry;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.hibernate.event.service.spi.EventListenerGroup;
import org.hibernate.event.spi.EventType;
import org.hibernate.event.spi.InitializeCollectionEvent;
import org.hibernate.event.spi.InitializeCollectionEventListener;
import org.springframework.beans.factory.ListableBeanFactory;

/**
 * Notes the collections that Hibernate has loaded by itself, which are safe to reload. Any other may come from a query
 * like {@code join fetch c.invoices i where i.paid = false}, and Hibernate does not remember that condition.
 */
final class WholeCollections implements InitializeCollectionEventListener {
    private static final Set<CollectionEntry> KNOWN =
            Collections.synchronizedSet(Collections.newSetFromMap(new WeakHashMap<>()));
    private static final Set<EventListenerGroup<?>> WATCHED =
            Collections.synchronizedSet(Collections.newSetFromMap(new WeakHashMap<>()));

    private WholeCollections() {
    }

    /** Call it at the start of an application that declares a lock with {@code db}. No other pays for the listener. */
    static void watchAll(ListableBeanFactory beans) {
        for (EntityManagerFactory factory : beans.getBeansOfType(EntityManagerFactory.class, false, false).values()) {
            try {
                SessionFactoryImplementor hibernate = factory.unwrap(SessionFactoryImplementor.class);
                // A test's mock unwraps to null.
                if (hibernate != null) {
                    watch(hibernate);
                }
            } catch (PersistenceException otherProvider) {
                LogFactory.getLog(WholeCollections.class).debug("adding no listener", otherProvider);
            }
        }
    }

    /** Starts to listen, unless it does already. */
    static void watch(SessionFactoryImplementor factory) {
        EventListenerGroup<InitializeCollectionEventListener> listeners =
                factory.getEventEngine().getListenerRegistry().getEventListenerGroup(EventType.INIT_COLLECTION);
        if (WATCHED.add(listeners)) {
            listeners.appendListener(new WholeCollections());
        }
    }

    static boolean contain(CollectionEntry collection) {
        return KNOWN.contains(collection);
    }

    @Override
    public void onInitializeCollection(InitializeCollectionEvent event) {
        CollectionEntry entry =
                event.getSession().getPersistenceContextInternal().getCollectionEntry(event.getCollection());
        // Hibernate's own filters can be switched on and off between two loads.
        if (entry != null && !event.getSession().getLoadQueryInfluencers().hasEnabledFilters()) {
            KNOWN.add(entry);
        }
    }
}
