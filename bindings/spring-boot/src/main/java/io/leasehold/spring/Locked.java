package io.leasehold.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Holds a lock while a bean's method runs.
 *
 * <pre>{@code @Locked("'order:' + #id") public void ship(long id) { ... }}</pre>
 *
 * <p>The lock is taken before a {@code @Transactional} method's transaction begins, and released after it has ended. A
 * method that is declared to return a {@code CompletableFuture} or {@code CompletionStage} keeps the lock until that is
 * done. {@link CurrentLease} has the fencing token.
 *
 * <p>A method that is declared to return a {@code Mono} or {@code Flux} is called for each subscriber, once that has
 * the lock, and no thread waits meanwhile. The subscriber's context has the lease under the key {@code Lease.class}.
 * Cancelling a {@code Mono} leaves its work running under the lock. Cancelling a {@code Flux} cancels its source and
 * releases the lock.
 *
 * <p>The call throws {@link io.leasehold.BusyException} if the lock is not free in time, and
 * {@link io.leasehold.LeaseLostException} after the method if the lock was lost meanwhile. As with
 * {@code @Transactional}, a call through {@code this} is not intercepted.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.METHOD, ElementType.ANNOTATION_TYPE})
public @interface Locked {
    /**
     * {@return a SpEL expression for the lock's name} It can read the arguments, as {@code #id} or {@code #p0}, and
     * their properties and methods. An argument's value is never evaluated as an expression.
     */
    String value();

    /** {@return the longest wait, such as <code>5s</code>} Zero makes one attempt. The default is the property's. */
    String waitFor() default "";

    /** {@return how long the lock outlives a node that dies, such as <code>1m</code>} The default is the property's. */
    String ttl() default "";

    /** {@return whether the call shares the lock with other readers} A plain lock of the same name is the writer. */
    boolean read() default false;

    /** {@return how many calls may run at once, such as <code>5</code>} All users of the name must agree on it. */
    String permits() default "";

    /**
     * {@return a SpEL expression for a collection or an array, with one lock for each element} {@link #value} reads the
     * element as {@code #each}. The call takes all of its 1 to 64 locks, or none.
     *
     * <pre>{@code @Locked(value = "'account:' + #each", each = "{#from, #to}")}</pre>
     */
    String each() default "";

    /** {@return whether waiters are served in strict arrival order} */
    boolean fair() default false;

    /**
     * {@return whether a call that does not get the lock returns without running the method} It then waits only if
     * {@link #waitFor} is set. The method must return {@code void}, an {@code Optional}, a future of {@code Void} or of
     * an {@code Optional}, a {@code Mono} or a {@code Flux}, and the result of a skipped call is empty.
     */
    boolean skipIfBusy() default false;

    /**
     * {@return whether the method runs without the lock if the store is unreachable} Use it for work that is better
     * done twice than not at all. {@link CurrentLease#ifGranted()} is then empty, and a subscriber's context has no
     * lease. A busy lock, a refused login and an invalid setting are still exceptions. It cannot be combined with
     * {@link #db}, {@link #each}, {@link Idempotent} or {@link LockedJob}.
     */
    boolean failOpen() default false;

    /**
     * {@return whether the method's transaction is fenced for each name of the lock} It needs {@code @Transactional}
     * and the table of {@link io.leasehold.Fence}. Any exception then rolls back, and no loss is thrown after a commit.
     */
    boolean db() default false;

    /** {@return how long a transaction with <code>db</code> may idle} The default is the TTL, and at least a minute. */
    String maxIdle() default "";
}
