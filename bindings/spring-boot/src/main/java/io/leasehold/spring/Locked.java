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
}
