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
 * releases the lock. The method usually runs on a thread of Leasehold. Every failure is an error signal, and the final
 * signal follows the release.
 *
 * <p>The call throws {@link io.leasehold.BusyException} if the lock is not free in time, and
 * {@link io.leasehold.LeaseLostException} after the method if the lock was lost meanwhile. As with
 * {@code @Transactional}, a call through {@code this} is not intercepted.
 *
 * <p>The lock is taken after Spring Security's checks. A loss does not interrupt the method, but rolls its transaction
 * back when it has returned. A loss that is noticed only after the commit is a
 * {@link io.leasehold.LeaseLostAfterCommitException}. An interrupt during the wait throws
 * {@code CancellationException}, unless the method declares {@link InterruptedException}.
 *
 * <h2>Futures and event loops</h2>
 *
 * <p>The caller of a method that returns a {@code CompletableFuture} or {@code CompletionStage} waits for the lock,
 * which is held until the future is done even if the caller cancels. Put {@code orTimeout} in the caller: inside the
 * method, it would release the lock early. If the method returns another {@code Future}, the call waits for that. With
 * {@code @Async}, the executor's thread takes the lock.
 *
 * <p>On an event loop of Reactor or Netty, a method that returns a {@code CompletableFuture} or {@code CompletionStage}
 * does not block. It usually runs on another thread, without the caller's thread-local state, and its future reports
 * every failure. Any other annotated method that returns no {@code Mono} or {@code Flux} blocks the loop, and logs a
 * warning.
 *
 * <h2>Nested calls</h2>
 *
 * <p>A locked method may call another on the same thread. The inner call shares the lease if it has the same names and
 * the same kind of lock, with no lower {@link #permits}, or if it reads while the outer call writes. Any other overlap
 * throws {@link IllegalStateException}. So does any overlap with an inner method that returns a {@code Mono}, a
 * {@code Flux} or a future, because its work could outlast the caller's lock.
 *
 * <h2>Startup failures</h2>
 *
 * <p>The application does not start if the method is private, static or final, or in these cases:
 * <ul>
 *   <li>The name uses an unknown variable, or a parameter's name in a class that was compiled without
 *       {@code -parameters}. {@code #p0} works without that flag.
 *   <li>The name adds two numbers or looks like a template, unless it is {@link #verbatim}.
 *   <li>The method is {@code @Scheduled}, so that every node would run it in turn. Use {@link LockedJob}.
 *   <li>The method returns something whose work would run after the release, such as a {@code Stream}, a
 *       {@code Callable}, a {@code Mono<Flux>} or a publisher that is not Reactor's.
 *   <li>The method is a Kotlin {@code suspend} function or returns a {@code Flow}. Return {@code mono { .. }} instead.
 *   <li>{@link #failOpen} is combined with {@link #db}, {@link #each}, {@link Idempotent} or {@link LockedJob}.
 * </ul>
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.METHOD, ElementType.ANNOTATION_TYPE})
public @interface Locked {
    /**
     * {@return a SpEL expression for the lock's name} It can read the arguments, as {@code #id} or {@code #p0}, and
     * their properties and methods. An argument's value is never evaluated as an expression.
     *
     * <p>A call throws {@link IllegalArgumentException} if a part of the name is null, an array, a collection or an
     * {@code Optional}, or has no {@code toString()}. Write a default as {@code (#id ?: 'all')}.
     */
    String value();

    /** {@return the longest wait, such as <code>5s</code>} Zero makes one attempt. The default is the property's. */
    String waitFor() default "";

    /** {@return how long the lock outlives a node that dies, such as <code>1m</code>} The default is the property's. */
    String ttl() default "";

    /** {@return whether the call shares the lock with other readers} A plain lock of the same name is the writer. */
    boolean read() default false;

    /** {@return how many calls may run at once, such as <code>5</code>} If callers differ, the lowest applies. */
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
     *
     * <p>An unreachable store never causes a skip.
     */
    boolean skipIfBusy() default false;

    /**
     * {@return whether the method runs without the lock if the store is unreachable} Use it for work that is better
     * done twice than not at all. {@link CurrentLease#ifGranted()} is then empty, and a subscriber's context has no
     * lease. A busy lock, a refused login and an invalid setting are still exceptions. It cannot be combined with
     * {@link #db}, {@link #each}, {@link Idempotent} or {@link LockedJob}.
     *
     * <p>Without a lease, {@link CurrentLease#get()} throws, and a {@code Mono} or {@code Flux} asks with
     * {@code context.getOrEmpty(Lease.class)}. Neither gets the lease of a calling method. The method's transaction
     * still commits. An inner locked method asks the store again, and throws unless it also fails open.
     *
     * <p>The counter {@code leasehold.open.run} has the number of calls that failed open. {@link LockedJob},
     * {@link Idempotent}, the {@code LockRegistry} and the ShedLock provider never fail open.
     */
    boolean failOpen() default false;

    /**
     * {@return whether the method's transaction is fenced for each name of the lock} It needs {@code @Transactional}
     * and the table of {@link io.leasehold.Fence}. Any exception then rolls back, and no loss is thrown after a commit.
     */
    boolean db() default false;

    /** {@return how long a transaction with <code>db</code> may idle} The default is the TTL, and at least a minute. */
    String maxIdle() default "";

    /**
     * {@return whether the lock is unrelated to its caller's transaction} It then ends with the call. Otherwise it
     * lasts until that transaction ends, and is refused if the transaction may read data from before the lock.
     */
    boolean withoutDb() default false;

    /** {@return whether the name is used as it is, although it adds two numbers or looks like a template} */
    boolean verbatim() default false;
}
