package io.leasehold;

import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Executor;
import java.util.concurrent.RejectedExecutionException;
import java.util.function.Consumer;
import java.util.function.Function;
import javax.sql.DataSource;

/**
 * A lock and its options. It is immutable, holds nothing, and is cheap to create. Its name and options are checked when
 * it is acquired.
 *
 * <p>Prefer {@link #run(Duration, Work)} and {@link #runAsync(Duration, Work)}, which always release the lock.
 *
 * <p>Each acquire is a holder of its own, so a thread that acquires twice waits for itself. {@link #reentrant()}
 * gives a lock that belongs to a thread.
 *
 * <p>An open transaction of the thread <i>keeps</i> an exclusive lock that is acquired or released inside it: the lease
 * lasts until the transaction ends, and a loss rolls that back. The thread may take the lock again meanwhile. This
 * holds for work {@linkplain #in in a database} and for Spring's transactions, in which a wait without a limit also
 * ends after two TTLs. At MySQL's {@code REPEATABLE READ}, such a lock throws {@link ConfigException} if the
 * transaction may have read already. {@link #withoutDb()} turns all of this off.
 *
 * <p>An interrupt ends a blocking wait. Cancelling a future, or ending it with {@code orTimeout}, does the same. Both
 * leave the queue, and release a grant that comes too late. So does a future of a lease whose stages have all ended
 * without running, as after a timeout or a rejection by their executor.
 */
public final class LeaseLock {
    /** Java counts a thread's entries itself, so it uses none of the engine's reentrant scopes. */
    private static final long NO_SCOPE = 0;

    private final ClientHandle client;
    private final Target target;
    private final LockOptions options;

    /**
     * Work that runs under a lock.
     *
     * @param <T> the type of its result
     * @param <E> the type of its checked exception
     */
    @FunctionalInterface
    public interface Work<T, E extends Exception> {
        /**
         * Does the work.
         *
         * @param lease the lease, for its token and {@link Lease#check()}
         * @return any value but a stream or a publisher; if it is a future, the lock is held until that is done
         * @throws E if the work failed
         * @throws InterruptedException if the work was told to stop
         */
        T run(Lease lease) throws E, InterruptedException;
    }

    /** What is locked. {@code lease.rs} has the kinds. */
    record Target(String kind, List<String> names, int permits) {
        Target(String kind, String name) {
            this(kind, List.of(Arguments.required(name, "name")), 0);
        }
    }

    /** What an acquire does if the lock is not free. {@code lease.rs} reads the name {@code TRY}. */
    enum Mode {
        WAIT,
        TRY,
        /** Like {@link #WAIT}, for a lock that begins a transaction. */
        BEGINS,
        /** Like {@link #WAIT}, for a lock that joins an open transaction. */
        JOINED
    }

    /** Waits for a call, with or without regard to an interrupt. */
    @FunctionalInterface
    interface Waiter<E extends Exception> {
        Reply await(Call call) throws E;
    }

    LeaseLock(ClientHandle client, Target target, LockOptions options) {
        this.client = client;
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
        return with(options.withTtl(Arguments.duration(ttl, "ttl")));
    }

    /**
     * Ends the lease after a time even if it could be renewed, against a holder that hangs. The holder learns of
     * the loss at once, but the lock is free only after {@code close} or the TTL. See {@link Lease#setDeadline}.
     *
     * @param limit the time from the grant
     * @return a copy with this option
     */
    public LeaseLock maxHold(Duration limit) {
        return with(options.withMaxHold(Arguments.duration(limit, "maxHold")));
    }

    /**
     * Keeps the lock in cooldown after an early release or a crash.
     *
     * @param time how long after the grant the lock can first be acquired again
     * @return a copy with this option
     */
    public LeaseLock atLeast(Duration time) {
        return with(options.withAtLeast(Arguments.duration(time, "atLeast")));
    }

    /**
     * Sets text that other clients can read.
     *
     * @param note up to 1,000 bytes
     * @return a copy with this option
     */
    public LeaseLock note(String note) {
        return with(options.withNote(Arguments.required(note, "note")));
    }

    /** {@return a copy whose waiters are served in strict arrival order} */
    public LeaseLock fair() {
        return with(options.withFair());
    }

    /**
     * Makes a release return without waiting for the store, which saves the caller one round trip. The release is
     * still sent at once and retried, but cannot report a loss that only the store knows of. Other clients may find
     * the lock busy until it arrives.
     *
     * @return a copy with this option
     */
    public LeaseLock releaseInBackground() {
        return with(options.withReleaseInBackground());
    }

    /**
     * Makes {@code run} and {@code runAsync} interrupt their work if the lease is lost. They clear that interrupt
     * afterwards. The other ways to acquire refuse this option, since they do not know which thread does the work.
     *
     * @return a copy with this option
     */
    public LeaseLock interruptOnLoss() {
        return with(options.withInterruptOnLoss());
    }

    /**
     * Says that the lock is unrelated to the database transaction around it, because it guards something outside the
     * database. The transaction then does not keep the lease, limit the wait or refuse the lock.
     *
     * @return a copy with this option
     */
    public LeaseLock withoutDb() {
        return with(options.outsideTransactions());
    }

    /**
     * Lets the caller go on without a lease if the store is unreachable. Set the other options first.
     *
     * @return a lock for work that is better done twice than not at all
     * @throws IllegalStateException for several locks
     */
    public FailOpenLock failOpen() {
        if (target.kind().equals("all")) {
            throw new IllegalStateException("lockAll cannot fail open: use one lock, or remove failOpen()");
        }
        return new FailOpenLock(this);
    }

    /**
     * Does the work in a fenced transaction, which a loss of the lease rolls back. Set the other options first.
     *
     * @param dataSource lends one connection to PostgreSQL, MySQL, MariaDB or SQLite, once the lease is held
     * @return the lock in that database, which needs the table of {@link Fence}
     */
    public DatabaseLock in(DataSource dataSource) {
        Arguments.refuseWithoutDb(options.withoutDb());
        return new DatabaseLock(this, Arguments.required(dataSource, "dataSource"), null);
    }

    /**
     * Like {@link #run(Duration, Work)}, and waits for the lock without a limit.
     *
     * @param <T> the type of the work's result
     * @param <E> the type of its checked exception
     * @param work the work
     * @return what the work returned
     * @throws E what the work threw
     * @throws InterruptedException if the thread is interrupted while it waits, or the work throws it
     */
    public <T, E extends Exception> T run(Work<T, E> work) throws E, InterruptedException {
        Arguments.required(work, "work");
        return runHere(null, work);
    }

    /**
     * Waits for the lock, does the work on this thread, and releases the lock however the work ends.
     *
     * <p>If the work returns a future, the lock is held until that is done, even after an interrupt. Return
     * {@code mono.toFuture()} instead of a {@code Mono}.
     *
     * @param <T> the type of the work's result
     * @param <E> the type of its checked exception
     * @param wait the longest wait; zero makes one attempt
     * @param work the work
     * @return what the work returned
     * @throws E what the work threw
     * @throws InterruptedException if the thread is interrupted while it waits, or the work throws it
     * @throws BusyException if the lock is not free; after a wait, its subclass {@link TimedOutException}
     * @throws LeaseLostException if the lease was lost, so another holder may have run at the same time
     * @throws IllegalArgumentException if the work returned a stream or a publisher, which would run without the lock
     * @throws CompletionException if the work returned a future that failed
     */
    public <T, E extends Exception> T run(Duration wait, Work<T, E> work) throws E, InterruptedException {
        Arguments.required(work, "work");
        return runHere(Arguments.duration(wait, "wait"), work);
    }

    /**
     * Like {@link #runAsync(Duration, Work)}, and waits for the lock without a limit.
     *
     * @param <T> the type of the work's result
     * @param work the work
     * @return a future of what {@link #run(Work)} returns or throws
     */
    public <T> CompletableFuture<T> runAsync(Work<T, ? extends Exception> work) {
        return runLater(null, work);
    }

    /**
     * Waits for the lock without a thread, and then does the work on a daemon thread. Cancelling the future, or ending
     * it with {@code orTimeout}, ends the wait or interrupts the work. The lock is held until the work has stopped.
     *
     * <p>Ending a later stage, such as one from {@code thenApply}, stops neither the wait nor the work. A continuation
     * may block, because the pool of threads grows when it does.
     *
     * @param <T> the type of the work's result
     * @param wait the longest wait
     * @param work the work
     * @return a future of what {@link #run(Duration, Work)} returns or throws
     */
    public <T> CompletableFuture<T> runAsync(Duration wait, Work<T, ? extends Exception> work) {
        return runLater(Arguments.duration(wait, "wait"), work);
    }

    /**
     * Like {@link #runAsync(Duration, Work, Executor)}, and waits for the lock without a limit.
     *
     * @param <T> the type of the work's result
     * @param work the work
     * @param executor runs the wait and the work
     * @return a future of what {@link #run(Work)} returns or throws
     */
    public <T> CompletableFuture<T> runAsync(Work<T, ? extends Exception> work, Executor executor) {
        Arguments.required(work, "work");
        Duration limit = waitLimit(Mode.WAIT, null);
        return Runner.submit(executor, () -> runHere(limit, work));
    }

    /**
     * Calls {@link #run(Duration, Work)} on an executor, whose thread both waits for the lock and does the work. This
     * thread submits the task, so an executor that copies context, such as the MDC, gets the caller's. Cancelling the
     * future, or ending it with {@code orTimeout}, ends the wait or interrupts the work. The lock is held until the
     * work has stopped. A task in the executor's queue holds no lock.
     *
     * @param <T> the type of the work's result
     * @param wait the longest wait, from when the executor starts the task
     * @param work the work
     * @param executor runs the wait and the work
     * @return a future of what {@link #run(Duration, Work)} returns or throws
     * @throws RejectedExecutionException if the executor refuses the task; no lock is taken
     */
    public <T> CompletableFuture<T> runAsync(Duration wait, Work<T, ? extends Exception> work, Executor executor) {
        Arguments.duration(wait, "wait");
        Arguments.required(work, "work");
        return Runner.submit(executor, () -> run(wait, work));
    }

    /**
     * Waits for the lock without a limit.
     *
     * @return the lease
     * @throws InterruptedException if the thread is interrupted
     */
    public Lease acquire() throws InterruptedException {
        return watch(withoutWork().take(Mode.WAIT, null, Call::await));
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
        Lease lease = withoutWork().take(Mode.WAIT, Arguments.duration(wait, "wait"), Call::await);
        return watch(lease);
    }

    /** {@return the lease if the lock is free now} An unreachable store is an exception, never an empty result. */
    public Optional<Lease> tryAcquire() {
        Lease lease = withoutWork().take(Mode.TRY, null, Call::awaitUninterruptibly);
        return Optional.ofNullable(watch(lease));
    }

    /** {@return a future of <code>acquire()</code>} */
    public CompletableFuture<Lease> acquireAsync() {
        return withoutWork().acquireLater(null);
    }

    /**
     * Like {@link #acquire(Duration)}, without blocking.
     *
     * <p>The caller must close the lease. A stage that may run much later, as on a busy executor, should start with
     * {@link Lease#check()}. If the caller gives up on the future, or on that of {@code tryAcquireAsync} or
     * {@link Election#campaignAsync()}, the result depends on how:
     * <ul>
     *   <li>After {@code cancel} or {@code orTimeout} on the future, it leaves the queue, and a late grant is released.
     *   <li>The same happens once every stage that was added directly to the future is cancelled, has timed out or was
     *       rejected by its executor. This covers {@code thenAccept}, {@code thenApply}, {@code thenCompose},
     *       {@code thenRun}, {@code handle} and {@code whenComplete}.
     *   <li>After a {@code get} on the future itself has timed out or was interrupted, a later grant is released after
     *       about a second. The future stays incomplete, and acquires again when it is next used.
     *   <li><b>The lease stays held</b> if the caller gives up a {@code get} on a stage, or ends a later stage of a
     *       chain, or one from {@code thenCombine}, {@code anyOf} or {@code exceptionally}. Some code may have received
     *       it.
     * </ul>
     *
     * @param wait the longest wait
     * @return a future of the lease
     */
    public CompletableFuture<Lease> acquireAsync(Duration wait) {
        return withoutWork().acquireLater(Arguments.duration(wait, "wait"));
    }

    /** {@return a future of <code>tryAcquire()</code>} */
    public CompletableFuture<Optional<Lease>> tryAcquireAsync() {
        withoutWork().refuseOldSnapshot();
        Function<Reply, Optional<Lease>> read = reply -> Optional.ofNullable(watch(read(reply)));
        Consumer<Optional<Lease>> discard = lease -> lease.ifPresent(Lease::discard);
        return GrantFuture.start(() -> Call.async(() -> start(Mode.TRY, null), read, discard),
                lease -> lease.map(Lease::isValid).orElse(true), discard);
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
        return new ReentrantLeaseLock(withoutWork(), client.state().holds(), target.kind().equals("read"), false);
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
                new LeaseLock(client, new Target("read", name), options).reentrant(),
                new LeaseLock(client, new Target("write", name), options).reentrant());
    }

    @Override
    public String toString() {
        return "LeaseLock[" + target.kind() + " " + String.join(", ", target.names()) + "]";
    }

    List<String> names() {
        return target.names();
    }

    String name() {
        return target.names().get(0);
    }

    LeaseLock withoutWork() {
        if (options.interruptOnLoss()) {
            throw new IllegalStateException("interruptOnLoss() works only with run and runAsync; or use lease.onLost");
        }
        return this;
    }

    private CompletableFuture<Lease> acquireLater(Duration wait) {
        refuseOldSnapshot();
        return GrantFuture.start(
                () -> Call.async(() -> start(Mode.WAIT, wait), reply -> watch(read(reply)), Lease::discard),
                Lease::isValid, Lease::discard);
    }

    /** Notes that the application releases this lease itself. */
    Lease watch(Lease lease) {
        if (lease != null && isKeepable()) {
            lease.setKeepable(this);
        }
        return lease == null ? null : lease.watched(client.state());
    }

    /** Makes this thread's transactions keep a lease of this lock: the current ones, and those at its release. */
    void keepInTransactions(Lease lease) {
        if (isKeepable()) {
            lease.setKeepable(this);
            Keeper.keepInCurrent(this, lease);
        }
    }

    /** Call it before the store is asked. A lease that is only borrowed is no newer than before. */
    void refuseOldSnapshot() {
        if (isKeepable()) {
            Keeper.refuseOldSnapshot(this);
        }
    }

    boolean interruptsOnLoss() {
        return options.interruptOnLoss();
    }

    boolean isExclusive() {
        return !target.kind().equals("read") && !target.kind().equals("semaphore");
    }

    private boolean isKeepable() {
        return isExclusive() && !options.withoutDb();
    }

    private <T, E extends Exception> T runHere(Duration wait, Work<T, E> work) throws E, InterruptedException {
        return runUnder(take(Mode.WAIT, wait, Call::await), work);
    }

    private <T> CompletableFuture<T> runLater(Duration wait, Work<T, ? extends Exception> work) {
        Arguments.required(work, "work");
        return Runner.async(() -> start(Mode.WAIT, wait), reply -> runUnder(read(reply), work));
    }

    <T, E extends Exception> T runUnder(Lease granted, Work<T, E> work) throws E, InterruptedException {
        try (Lease lease = granted) {
            Interrupter interrupter = options.interruptOnLoss() ? Interrupter.watch(lease) : new Interrupter();
            try {
                return Runner.finished(work.run(lease), lease);
            } catch (Exception failure) {
                LeaseLostException loss = interrupter.stop();
                if (loss != null) {
                    loss.addSuppressed(failure);
                    throw lease.explain(loss);
                }
                throw failure;
            } finally {
                interrupter.stop();
            }
        }
    }

    private LeaseLock with(LockOptions changed) {
        return new LeaseLock(client, target, changed);
    }

    LeaseLock ignoringHolder() {
        return with(options.ignoringHolder());
    }

    LeaseLock withNames(List<String> names) {
        return new LeaseLock(client, new Target(target.kind(), names, target.permits()), options);
    }

    ClientHandle client() {
        return client;
    }

    /** Acquires on this thread, or returns {@code null} if a try fails. Its transactions lend the names they keep. */
    <E extends Exception> Lease take(Mode mode, Duration wait, Waiter<E> waiter) throws E {
        boolean hasDb = mode == Mode.BEGINS || mode == Mode.JOINED;
        KeptLocks.Acquire<E> acquire = rest -> {
            if (!hasDb) {
                rest.refuseOldSnapshot();
            }
            return read(waiter.await(rest.start(mode, wait)));
        };
        Lease lease = Keeper.isAnyOpen() ? Keeper.keptLocks().take(this, mode, acquire) : acquire.run(this);
        if (lease != null && !hasDb) {
            keepInTransactions(lease);
        }
        return lease;
    }

    /** Returns the lease if the transactions of this thread lend all of its names, or else {@code null}. */
    Lease borrowKept() {
        return Keeper.isAnyOpen() ? Keeper.keptLocks().take(this, Mode.TRY, rest -> null) : null;
    }

    Call start(Mode mode, Duration wait) {
        return start(mode, wait, false);
    }

    Call startFailingOpen(Mode mode, Duration wait) {
        return start(mode, wait, true);
    }

    private Call start(Mode mode, Duration wait, boolean failsOpen) {
        Request request = describe(new Request());
        Duration limit = waitLimit(mode, wait);
        if (options.withoutHolder() && Duration.ZERO.equals(wait)) {
            request.text("TRY_OR_FAIL").duration(wait);
        } else if (mode != Mode.TRY && wait == null && limit != null) {
            // The timeout then says where the limit comes from.
            request.text("LIMITED").duration(limit).duration(Duration.ZERO);
        } else {
            request.text(mode.name()).duration(limit);
        }
        return client.call(Native::acquire, request.flag(failsOpen).number(NO_SCOPE));
    }

    /** Writes this lock for {@code read_description} in {@code lease.rs}. */
    Request describe(Request request) {
        request.number(target.names().size());
        target.names().forEach(request::text);
        return options.write(request.text(target.kind()).number(target.permits()));
    }

    /** Returns the limit of a wait, or {@code null}. The transactions of this thread may set one. */
    Duration waitLimit(Mode mode, Duration wait) {
        return !options.withoutDb() && Keeper.isAnyOpen() ? Keeper.keptLocks().waitLimit(this, mode, wait) : wait;
    }

    static Lease read(Reply reply) {
        return Acquired.read(reply) == Acquired.LEASE ? Lease.receive(reply) : null;
    }
}
