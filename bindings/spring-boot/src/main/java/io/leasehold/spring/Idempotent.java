package io.leasehold.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Runs a bean's method once for each key, and gives every caller its result.
 *
 * <pre>{@code @Idempotent(value = "'charge:' + #order.id", fingerprint = "#order.total")
 * public Receipt charge(Order order) { ... }}</pre>
 *
 * <p>The result is stored as JSON, by the application's Jackson, after a {@code @Transactional} method's commit.
 * Without Jackson, the method must return {@code String} or {@code void}. An exception is not stored. A call throws
 * what {@link io.leasehold.IdempotentCall#run(io.leasehold.IdempotentCall.Work)} does, and a call through {@code this}
 * is not intercepted.
 *
 * <p>The starter uses the application's Jackson 3 {@code JsonMapper} if there is one, then its Jackson 2
 * {@code ObjectMapper}, and otherwise a default mapper.
 *
 * <p>The application does not start if the method is private, static or final, if it returns a future, a {@code Mono},
 * a {@code Stream} or a {@code ResponseEntity}, or if {@link #remember} is {@code forever} without {@link #db}. Nor
 * does it start if the key adds two numbers, looks like a template or has the same fixed text as the key of another
 * method, unless it is {@link #verbatim}.
 *
 * <p>Annotate the service rather than its controller, because a {@code ResponseEntity} cannot be stored. The first
 * caller gets the method's own value. If its JSON would not give that value back, as for a subclass of the declared
 * type or an object that is declared as {@code Object}, a repeat gets {@link io.leasehold.ResultUnavailableException}.
 * So declare exact types, such as records.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.METHOD, ElementType.ANNOTATION_TYPE})
public @interface Idempotent {
    /** {@return a SpEL expression for the key} It follows the rules of {@link Locked#value}. */
    String value();

    /**
     * {@return a SpEL expression for the request's content} The same key with another content is refused.
     *
     * <p>Decimals, times, records, arrays and collections are compared by value. Any other part needs a text that is
     * the same on every node. {@code null} is a value of its own.
     */
    String fingerprint() default "";

    /** {@return the longest wait for a concurrent caller} The default is two TTLs, and at least 10 s. */
    String waitFor() default "";

    /**
     * {@return how long the result is kept, such as <code>7d</code>} The default is 24 hours, and with
     * {@link #db} it is {@code forever}.
     */
    String remember() default "";

    /**
     * {@return the time after which the key is freed for a retry} The default is no limit.
     *
     * <p>The method is not interrupted. If it returns after all, it stores its result, unless another caller has. A
     * {@code @Transactional} method without {@link #db} is rolled back instead, because a retry may have committed.
     */
    String atMost() default "";

    /** {@return how soon a caller takes over from a node that dies} The default is the property's. */
    String ttl() default "";

    /** {@return a note that others see while the work is running} It is plain text, not an expression. */
    String note() default "";

    /**
     * {@return whether the result is stored in the method's own transaction, so that its work commits exactly once} It
     * needs {@code @Transactional} and the {@link io.leasehold.DoneTable}. Any exception then rolls back.
     *
     * <p>A repeated call reads its result from the database, without taking a lock. It takes its locks like a first
     * call inside a transaction, with open-in-view, or if an aspect of the application runs inside this annotation,
     * because that aspect might choose the tenant.
     */
    boolean db() default false;

    /** {@return how long a transaction with <code>db</code> may idle} The default is the TTL, and at least a minute. */
    String maxIdle() default "";

    /**
     * {@return whether the call is unrelated to its caller's transaction} Set it for an effect outside the
     * database, which a rollback does not undo. A call with neither this nor {@link #db} is refused in a transaction.
     */
    boolean withoutDb() default false;

    /** {@return whether the key is used as it is, although it looks like a mistake or like that of another method} */
    boolean verbatim() default false;
}
