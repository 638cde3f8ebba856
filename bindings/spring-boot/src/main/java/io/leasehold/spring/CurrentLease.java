package io.leasehold.spring;

import io.leasehold.Lease;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.Callable;

/** Gives a {@link Locked} method its lease, for {@link Lease#check()} and {@link Lease#onLost}. */
public final class CurrentLease {
    private static final ThreadLocal<Entry> INNERMOST = new ThreadLocal<>();

    private record Entry(Holding holding, Entry outer) {
    }

    private CurrentLease() {
    }

    /**
     * Returns the lease of the innermost {@link Locked}, {@link LockedJob} or {@link Idempotent} method that runs on
     * this thread. Other threads may use the result. Leave its release to the annotation.
     *
     * @return the lease, even if it is lost
     * @throws IllegalStateException if no such method runs on this thread, or its lock has {@linkplain Locked#failOpen
     *     failed open}
     */
    public static Lease get() {
        return innermost().lease().orElseThrow(() -> new IllegalStateException("this @Locked method runs without a"
                + " lease, because the store is unreachable. With failOpen, use CurrentLease.ifGranted()."));
    }

    /**
     * Like {@link #get()}, for a method whose lock may {@linkplain Locked#failOpen fail open}.
     *
     * @return the lease, even if it is lost; nothing if the innermost method has none, or no such method runs
     */
    public static Optional<Lease> ifGranted() {
        Entry entry = INNERMOST.get();
        return entry == null ? Optional.empty() : entry.holding().lease();
    }

    static Holding innermost() {
        Entry entry = INNERMOST.get();
        if (entry == null) {
            throw new IllegalStateException("no @Locked method runs on this thread. Call the method on an injected"
                    + " bean, not through `this`, and get the lease before moving to another thread. A Mono or Flux"
                    + " has it in its context, under Lease.class. In a unit test, supply one with"
                    + " CurrentLease.callWith.");
        }
        return entry.holding();
    }

    /**
     * Calls code with a current lease, so that a unit test can call a method without Spring. It does not release the
     * lease.
     *
     * @param <T> the type of the code's result
     * @param lease what {@link #get()} returns meanwhile, such as a lease of {@code Leasehold.connect("memory:")}
     * @param code the code
     * @return what the code returned
     * @throws Exception what the code threw
     */
    @SuppressWarnings("unchecked")
    public static <T> T callWith(Lease lease, Callable<T> code) throws Exception {
        Holding holding = new Holding(Objects.requireNonNull(lease, "lease"), Access.EXCLUSIVE);
        try {
            return (T) proceedWith(holding, code::call);
        } catch (Throwable failure) {
            throw Body.asException(failure);
        }
    }

    /** Returns how a method that runs on this thread holds a name. */
    static Optional<Holding> find(String name) {
        Entry entry = INNERMOST.get();
        while (entry != null && !entry.holding().names().contains(name)) {
            entry = entry.outer();
        }
        return Optional.ofNullable(entry).map(Entry::holding);
    }

    /** Returns whether this thread already runs under a holding. */
    static boolean isUnder(Holding holding) {
        if (holding.lease().isPresent()) {
            return find(holding.lease().get().name()).isPresent();
        }
        Entry entry = INNERMOST.get();
        return entry != null && entry.holding().lease().isEmpty();
    }

    static Object proceedWith(Holding holding, Body body) throws Throwable {
        Entry outer = INNERMOST.get();
        INNERMOST.set(new Entry(holding, outer));
        try {
            return body.proceed();
        } finally {
            INNERMOST.set(outer);
        }
    }
}
