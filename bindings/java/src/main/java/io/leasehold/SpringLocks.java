package io.leasehold;

import java.util.List;

/** What the Spring Boot starter needs beyond {@link LeaseLock}. This is public only for the starter, and may change. */
public final class SpringLocks {
    private SpringLocks() {
    }

    /**
     * Returns whether a client was created without a URL, and keeps its locks in a local file.
     *
     * @param client the client
     * @return whether it does
     */
    public static boolean isLocalWithoutUrl(Leasehold client) {
        return client.isLocalWithoutUrl();
    }

    /**
     * Returns the names of a lock whose work has {@code db}.
     *
     * @param lock the lock
     * @return its names
     * @throws ConfigException if the starter cannot run such work under this lock
     */
    public static List<String> namesForDatabase(LeaseLock lock) {
        if (!lock.isExclusive()) {
            throw ConfigException.ofDatabase("db needs a lock with one holder", "use lock, writeLock or lockAll");
        }
        if (lock.interruptsOnLoss()) {
            throw ConfigException.ofDatabase("a LeaseholdTemplate does not interrupt the work of a lock",
                    "remove interruptOnLoss(); a loss rolls the transaction back");
        }
        return lock.names();
    }

    /**
     * Returns the same lock for a caller that discards {@link BusyException}.
     *
     * @param lock the lock
     * @return a lock whose wait of zero saves the request that names the holder
     */
    public static LeaseLock ignoringHolder(LeaseLock lock) {
        return lock.ignoringHolder();
    }

    /**
     * Asks the store about a lease before a commit.
     *
     * @param lease the lease
     * @throws LeaseLostException if it is lost; an outage is no loss
     */
    public static void confirm(Lease lease) {
        lease.confirm();
    }

    /**
     * Returns whether a lease has one of a lock's names, in the same namespace.
     *
     * @param lock the lock
     * @param lease the lease
     * @return whether they overlap
     */
    public static boolean overlaps(LeaseLock lock, Lease lease) {
        return lock.names().stream().map(lock.client().namespace()::addTo).anyMatch(lease::hasFullName);
    }

    /**
     * Returns whether this thread has entered a reentrant lock with one of a lock's names.
     *
     * @param lock the lock
     * @return whether the thread holds such a name, for writing or for reading
     */
    public static boolean isEntered(LeaseLock lock) {
        for (String name : lock.names()) {
            LeaseLock single = new LeaseLock(lock.client(), new LeaseLock.Target("write", name), LockOptions.DEFAULTS);
            ReentrantReadWriteLeaseLock both = single.reentrantReadWrite();
            if (both.writeLock().isHeldByCurrentThread() || both.readLock().isHeldByCurrentThread()) {
                return true;
            }
        }
        return false;
    }
}
