package io.leasehold;

import java.sql.Connection;
import java.util.Optional;
import javax.sql.DataSource;

/**
 * Lets the Spring Boot starter tie a {@link Fence} to its transaction. {@link java.util.ServiceLoader} finds it in the
 * class loader of this jar. This is public only for the starter, and may change.
 */
public interface FenceObserver {
    /**
     * Runs on the thread that is about to fence.
     *
     * @param lease the lease, unless the token is from another process
     * @param connection the connection that is fenced
     * @return where to get another connection to that database, if this is known
     */
    Optional<DataSource> beforeFence(Optional<Lease> lease, Connection connection);
}
