package io.leasehold;

/**
 * Lets a framework check the thread that ends a lease, as the Spring Boot starter does for open transactions.
 * Implementations are found by {@link java.util.ServiceLoader} in the class loader of this jar, and serve all clients.
 */
public interface ReleaseObserver {
    /**
     * Runs on the thread that is about to release a lease or to end a job. What it throws does not stop that.
     *
     * @param lease the lease
     * @param isJob whether a job is about to be recorded as a success
     */
    void beforeRelease(Lease lease, boolean isJob);

    /**
     * Runs before the work of a job or an idempotent call of a client with {@code strict}, on the work's thread. What
     * it throws prevents the work.
     *
     * @param lease the lease
     */
    default void beforeStrictJob(Lease lease) {
    }
}
