package io.leasehold;

import java.util.Optional;

/**
 * What a {@link FailOpenLock} gives: either a lease, or permission to go on without one because the store is
 * unreachable. That permission excludes no other client, is never lost, and has no fencing token.
 */
public final class Held implements AutoCloseable {
    private final String name;
    /** Exactly one of these two is {@code null}. */
    private final Lease lease;
    private final StoreException outage;

    Held(Lease lease) {
        name = lease.name();
        this.lease = lease;
        outage = null;
    }

    Held(String name, StoreException outage) {
        this.name = name;
        lease = null;
        this.outage = outage;
    }

    /** {@return the lock's name, without a namespace} */
    public String name() {
        return name;
    }

    /** {@return the lease, even if it is lost, or nothing if the lock has failed open} */
    public Optional<Lease> lease() {
        return Optional.ofNullable(lease);
    }

    /** {@return the error that made the lock fail open, or nothing if there is a lease} */
    public Optional<StoreException> outage() {
        return Optional.ofNullable(outage);
    }

    /**
     * {@linkplain Lease#close() Closes} the lease, if there is one.
     *
     * @throws LeaseLostException if the lease had been lost
     */
    @Override
    public void close() {
        if (lease != null) {
            lease.close();
        }
    }

    @Override
    public String toString() {
        return lease == null ? "Unprotected[" + name + "]" : lease.toString();
    }

    boolean isUsable() {
        return lease == null || lease.isValid();
    }

    /** Releases a lease that no caller has seen. */
    void discard() {
        if (lease != null) {
            lease.discard();
        }
    }
}
