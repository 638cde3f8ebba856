package io.leasehold.spring;

import io.leasehold.Lease;
import java.util.Optional;
import java.util.Set;

/**
 * A lease that an annotation has acquired, and how it holds its names. A lock that has failed open has no lease. The
 * limit is a semaphore's, or 0.
 */
record Holding(Optional<Lease> lease, Access access, int limit) {
    Holding(Lease lease, Access access) {
        this(Optional.of(lease), access, 0);
    }

    /** Returns the names that are held, which are none without a lease. */
    Set<String> names() {
        return lease.map(held -> held.tokens().keySet()).orElse(Set.of());
    }

    /** Throws if there was a lease and it is lost. */
    void check() {
        lease.ifPresent(Lease::check);
    }
}
