package io.leasehold;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** The leases that last until one transaction ends. It lends each name to one later acquire at a time. */
final class KeptLeases {
    private final Map<Key, Lease> leases = new HashMap<>();
    private final Set<Lease> unreleased = new HashSet<>();
    private final Set<Key> lent = new HashSet<>();
    private boolean hasEnded;

    private record Key(ClientHandle client, String name) {
    }

    synchronized void add(ClientHandle client, Lease lease) {
        lease.noteKept();
        unreleased.add(lease);
        for (String name : lease.tokens().keySet()) {
            leases.put(new Key(client, name), lease);
        }
    }

    synchronized boolean isEmpty() {
        return unreleased.isEmpty();
    }

    /** Returns the lease that has a name, or {@code null} if there is none or the name is lent already. */
    synchronized Lease lend(ClientHandle client, String name) {
        Key key = new Key(client, name);
        Lease lease = leases.get(key);
        return lease != null && lent.add(key) ? lease : null;
    }

    /** Any thread may call this, also after the transaction has ended. */
    void takeBack(ClientHandle client, String name) {
        synchronized (this) {
            lent.remove(new Key(client, name));
        }
        removeDue().forEach(Lease::releaseKept);
    }

    /** Releases the leases. One that is still lent is released when it comes back. */
    void end() {
        synchronized (this) {
            hasEnded = true;
        }
        removeDue().forEach(Lease::releaseKept);
    }

    private synchronized List<Lease> removeDue() {
        if (!hasEnded) {
            return List.of();
        }
        Set<Lease> due = new HashSet<>(unreleased);
        lent.forEach(key -> due.remove(leases.get(key)));
        unreleased.removeAll(due);
        return new ArrayList<>(due);
    }
}
