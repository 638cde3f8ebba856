package io.leasehold.spring;

import io.leasehold.BusyException;
import io.leasehold.Held;
import io.leasehold.Lease;
import io.leasehold.LeaseLock;
import io.leasehold.LeaseLostException;
import io.leasehold.ReentrantFailOpenLock;
import io.leasehold.ReentrantLeaseLock;
import io.leasehold.SpringLocks;
import java.time.Duration;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/** The lock that one call of a {@link Locked} method asks for, and how that relates to what its caller holds. */
final class LockRequest {
    private static final Log LOG = LogFactory.getLog(Locked.class);

    private final LockUse use;
    private final Set<String> names;
    private final LeaseLock lock;
    /** The same lock, which the core leaves alone. Only the method's advice can tell which transaction it runs in. */
    private final LeaseLock detached;
    private final Duration waitFor;

    LockRequest(LockUse use, Set<String> names, LeaseLock lock, Duration waitFor) {
        this.use = use;
        this.names = names;
        this.lock = lock;
        // Only the log names the holder that a call is skipped for.
        boolean needsHolder = use.busy() == LockedMethod.Busy.THROW || LOG.isDebugEnabled();
        detached = needsHolder ? lock.withoutDb() : SpringLocks.ignoringHolder(lock.withoutDb());
        this.waitFor = waitFor;
    }

    LockUse use() {
        return use;
    }

    LeaseLock lock() {
        return lock;
    }

    Duration waitFor() {
        return waitFor;
    }

    /** Waits for a lease that belongs to the call. */
    Holding acquire() throws InterruptedException {
        return holding(use.failsOpen() ? detached.failOpen().acquire(waitFor) : detached.acquire(waitFor));
    }

    /**
     * Returns the core's own future, whose result {@link #holding} reads. A future that was derived from it could be
     * cancelled just after it has received the lease, which nothing would then release.
     */
    CompletableFuture<? extends AutoCloseable> acquireAsync() {
        return use.failsOpen() ? detached.failOpen().acquireAsync(waitFor) : detached.acquireAsync(waitFor);
    }

    /** Enters the reentrant lock. If the result has a lease, the thread must unlock that. */
    Holding enter() throws InterruptedException {
        if (!use.failsOpen()) {
            ReentrantLeaseLock entered = reentrant();
            entered.lockWithin(waitFor);
            return holding(entered.lease());
        }
        ReentrantFailOpenLock entered = detached.failOpen().reentrant();
        entered.lockWithin(waitFor);
        Optional<Lease> lease = entered.lease();
        if (lease.isEmpty()) {
            entered.unlock();
        }
        return new Holding(lease, use.access(), use.limit());
    }

    /** Returns the reentrant lock that {@link #enter} enters. */
    ReentrantLeaseLock reentrant() {
        return detached.reentrant();
    }

    /** Reads the result of an acquire, which is a {@link Lease} or a {@link Held}. */
    Holding holding(AutoCloseable granted) {
        Optional<Lease> lease = granted instanceof Held held ? held.lease() : Optional.of((Lease) granted);
        return new Holding(lease, use.access(), use.limit());
    }

    /** Returns whether the core has a reentrant form of this lock. */
    boolean isReentrant() {
        return names.size() == 1 && use.access() != Access.PERMIT;
    }

    /**
     * Returns what an annotation holds on this thread, if the call can run under it. Throws if the call would wait for
     * its own thread, or get the fencing token of another name.
     */
    Optional<Holding> enclosing() {
        Optional<Holding> held = heldByAnnotation();
        boolean conflicts = held.isPresent() ? !isCoveredBy(held.get()) : !isReentrant() && isEntered();
        if (conflicts) {
            throw new IllegalStateException(use.title() + ": this thread already holds " + this + " in another form"
                    + " or with other names, so it would wait for itself. Lock all that it needs in the outer method,"
                    + " and call one without @Locked from there.");
        }
        return held;
    }

    /** Refuses work that could outlast the lease of its caller. */
    void requireNotHeld() {
        if (heldByAnnotation().isPresent() || isEntered()) {
            throw alreadyHeld();
        }
    }

    /** Like {@link #requireNotHeld()}, for a lease that does not belong to a thread. */
    void requireNotHeldBy(Lease lease) {
        if (names.stream().anyMatch(lease.tokens()::containsKey) && lease.isValid()) {
            throw alreadyHeld();
        }
    }

    /** Returns whether a failure of the acquire only skips the call. */
    boolean isSkippedBy(Throwable refusal) {
        boolean isSkipped = refusal instanceof BusyException && use.busy() != LockedMethod.Busy.THROW;
        if (isSkipped && LOG.isDebugEnabled()) {
            LOG.debug(use.title() + " is skipped: " + refusal.getMessage());
        }
        return isSkipped;
    }

    Object skippedValue() {
        return use.busy() == LockedMethod.Busy.SKIP_WITH_EMPTY_OPTIONAL ? Optional.empty() : null;
    }

    /** Releases without blocking, and returns a future of the lease's loss or of {@code null}. */
    CompletableFuture<LeaseLostException> release(Holding holding) {
        if (holding.lease().isEmpty()) {
            return CompletableFuture.completedFuture(null);
        }
        return holding.lease().get().releaseAsync().handle((nothing, error) -> {
            if (error instanceof LeaseLostException loss) {
                return loss;
            }
            if (error != null) {
                LOG.warn("cannot release " + this + ", which ends with its TTL", error);
            }
            return null;
        });
    }

    @Override
    public String toString() {
        return String.join(", ", names);
    }

    private boolean isCoveredBy(Holding held) {
        return held.access().covers(use.access()) && held.limit() <= use.limit() && held.names().equals(names);
    }

    private Optional<Holding> heldByAnnotation() {
        return names.stream().flatMap(name -> CurrentLease.find(name).or(() -> Transactions.kept(name)).stream())
                .filter(held -> SpringLocks.overlaps(lock, held.lease().orElseThrow())).findFirst();
    }

    private boolean isEntered() {
        return SpringLocks.isEntered(lock);
    }

    private IllegalStateException alreadyHeld() {
        return new IllegalStateException(use.title() + ": its caller already holds " + this
                + ", and the returned work could outlast that. Call the method outside that lock.");
    }
}
