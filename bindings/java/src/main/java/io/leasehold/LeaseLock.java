package io.leasehold;

import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;

/**
 * A lock and its options. It is immutable, holds nothing, and is cheap to create. Its name and options are checked when
 * it is acquired.
 *
 * <p>Each acquire is a holder of its own, so a thread that acquires twice waits for itself. {@link #reentrant()}
 * gives a lock that belongs to a thread.
 *
 * <p>An interrupt ends a blocking wait. Cancelling a future, or ending it with {@code orTimeout}, does the same, but
 * only on the future that was returned here and not on one derived from it. Both leave the queue, and release a grant
 * that comes too late.
 */
public final class LeaseLock {
    private final long client;
    private final ThreadHolds holds;
    private final Target target;
    private final LockOptions options;

    /** What is locked. {@code lease.rs} has the kinds. */
    record Target(String kind, List<String> names, int permits) {
        Target(String kind, String name) {
            this(kind, List.of(Objects.requireNonNull(name, "name")), 0);
        }
    }

    /** What an acquire does if the lock is not free. {@code lease.rs} reads the names. */
    enum Mode { WAIT, TRY }

    LeaseLock(long client, ThreadHolds holds, Target target, LockOptions options) {
        this.client = client;
        this.holds = holds;
        this.target = target;
        this.options = options;
    }

    /**
     * Sets how long the lock outlives a holder that dies. The default is 30 s.
     *
     * @param ttl from 100 ms to 24 h; some stores have a narrower range
     * @return a copy with this option
     */
    public LeaseLock ttl(Duration ttl) {
        LockOptions old = options;
        return with(new LockOptions(Request.checked(ttl), old.maxHold(), old.atLeast(), old.note(), old.fair()));
    }

    /**
     * Ends the lease after a time even if it could be renewed, against a holder that hangs. The holder learns of
     * the loss at once, but the lock is free only after {@code close} or the TTL. See {@link Lease#setDeadline}.
     *
     * @param limit the time from the grant
     * @return a copy with this option
     */
    public LeaseLock maxHold(Duration limit) {
        LockOptions old = options;
        return with(new LockOptions(old.ttl(), Request.checked(limit), old.atLeast(), old.note(), old.fair()));
    }

    /**
     * Keeps the lock in cooldown after an early release or a crash.
     *
     * @param time how long after the grant the lock can first be acquired again
     * @return a copy with this option
     */
    public LeaseLock atLeast(Duration time) {
        LockOptions old = options;
        return with(new LockOptions(old.ttl(), old.maxHold(), Request.checked(time), old.note(), old.fair()));
    }

    /**
     * Sets text that other clients can read.
     *
     * @param note up to 1,000 bytes
     * @return a copy with this option
     */
    public LeaseLock note(String note) {
        Objects.requireNonNull(note, "note");
        return with(new LockOptions(options.ttl(), options.maxHold(), options.atLeast(), note, options.fair()));
    }

    /** {@return a copy whose waiters are served in strict arrival order} */
    public LeaseLock fair() {
        return with(new LockOptions(options.ttl(), options.maxHold(), options.atLeast(), options.note(), true));
    }

    /**
     * Waits for the lock without a limit.
     *
     * @return the lease
     * @throws InterruptedException if the thread is interrupted
     */
    public Lease acquire() throws InterruptedException {
        return read(start(Mode.WAIT, null).await());
    }

    /**
     * Waits for the lock.
     *
     * @param wait the longest wait; zero makes one attempt
     * @return the lease
     * @throws BusyException if the lock is not free; after a wait, its subclass {@link TimedOutException}
     * @throws InterruptedException if the thread is interrupted
     */
    public Lease acquire(Duration wait) throws InterruptedException {
        return read(start(Mode.WAIT, Request.checked(wait)).await());
    }

    /** {@return the lease if the lock is free now} An unreachable store is an exception, never an empty result. */
    public Optional<Lease> tryAcquire() {
        return Optional.ofNullable(read(start(Mode.TRY, null).awaitUninterruptibly()));
    }

    /** {@return a future of <code>acquire()</code>} */
    public CompletableFuture<Lease> acquireAsync() {
        return Call.async(() -> start(Mode.WAIT, null), LeaseLock::read, Lease::discard);
    }

    /**
     * Like {@link #acquire(Duration)}, without blocking.
     *
     * @param wait the longest wait
     * @return a future of the lease
     */
    public CompletableFuture<Lease> acquireAsync(Duration wait) {
        return Call.async(() -> start(Mode.WAIT, Request.checked(wait)), LeaseLock::read, Lease::discard);
    }

    /** {@return a future of <code>tryAcquire()</code>} */
    public CompletableFuture<Optional<Lease>> tryAcquireAsync() {
        return Call.async(
                () -> start(Mode.TRY, null),
                reply -> Optional.ofNullable(read(reply)),
                lease -> lease.ifPresent(Lease::discard));
    }

    /**
     * Returns this lock as a {@link java.util.concurrent.locks.Lock}.
     *
     * @return a lock that its thread may enter again
     * @throws IllegalStateException for a semaphore or several locks
     */
    public ReentrantLeaseLock reentrant() {
        if (target.kind().equals("semaphore") || target.kind().equals("all")) {
            throw new IllegalStateException("only a mutex, a read lock or a write lock can be reentrant");
        }
        return new ReentrantLeaseLock(this, holds, target.names().get(0), target.kind().equals("read"));
    }

    /**
     * Returns the read-write lock of this name, with these options.
     *
     * @return a lock whose threads may enter it again
     * @throws IllegalStateException for a semaphore or several locks
     */
    public ReentrantReadWriteLeaseLock reentrantReadWrite() {
        String name = reentrant().name();
        return new ReentrantReadWriteLeaseLock(
                new LeaseLock(client, holds, new Target("read", name), options).reentrant(),
                new LeaseLock(client, holds, new Target("write", name), options).reentrant());
    }

    @Override
    public String toString() {
        return "LeaseLock[" + target.kind() + " " + String.join(", ", target.names()) + "]";
    }

    Lease acquireUninterruptibly() {
        return read(start(Mode.WAIT, null).awaitUninterruptibly());
    }

    private LeaseLock with(LockOptions changed) {
        return new LeaseLock(client, holds, target, changed);
    }

    Call start(Mode mode, Duration wait) {
        Request request = new Request().number(target.names().size());
        target.names().forEach(request::text);
        options.write(request.text(target.kind()).number(target.permits()));
        return new Call(Native::acquire, client, request.text(mode.name()).duration(wait));
    }

    static Lease read(Reply reply) {
        return reply.flag() ? Lease.receive(reply) : null;
    }
}
