package io.leasehold;

import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.OptionalInt;

/** The state of a lock at one moment. */
public final class Snapshot {
    private final List<Holder> holders;
    private final List<Holder> waiters;
    private final Duration cooldown;
    private final OptionalInt limit;

    Snapshot(Reply reply) {
        holders = reply.list(Holder::new);
        waiters = reply.list(Holder::new);
        cooldown = reply.duration();
        int permits = Math.toIntExact(reply.number());
        limit = permits == 0 ? OptionalInt.empty() : OptionalInt.of(permits);
    }

    /** {@return the holders} */
    public List<Holder> holders() {
        return holders;
    }

    /** {@return the waiters in the store's queue, in order} One entry may stand for several threads of a client. */
    public List<Holder> waiters() {
        return waiters;
    }

    /** {@return how much longer the lock is in cooldown, if it is} */
    public Optional<Duration> cooldown() {
        return Optional.ofNullable(cooldown);
    }

    /** {@return the limit in force, if it is a semaphore} That is the lowest among its holders and waiters. */
    public OptionalInt limit() {
        return limit;
    }

    @Override
    public String toString() {
        return "Snapshot[holders=" + holders + ", waiters=" + waiters + ", cooldown=" + cooldown + ", limit=" + limit
                + "]";
    }
}
