/**
 * Distributed locks with leases and fencing tokens. Start with {@link io.leasehold.Leasehold}.
 *
 * <p>All classes are thread-safe. No argument may be {@code null}, and no duration negative. Any method that reaches
 * the store may throw {@link io.leasehold.StoreException}, and any method of a closed client throws
 * {@link io.leasehold.ConfigException}.
 */
package io.leasehold;
