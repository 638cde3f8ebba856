package io.leasehold;

import io.leasehold.LeaseLock.Mode;
import io.leasehold.LeaseLock.Waiter;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.function.Consumer;
import java.util.function.Function;

/**
 * A {@link LeaseLock} whose caller goes on without a lease if the store is unreachable. Use it for work that is better
 * done twice than not at all. It is immutable, and {@link LeaseLock#failOpen()} creates it.
 *
 * <p>The store counts as unreachable if every request fails until the client's timeout or the end of the wait,
 * whichever comes first. A busy lock, a refused login, an invalid setting and a closed client are exceptions as usual,
 * and so is the loss of a lease that was granted.
 *
 * <p>It has no form {@linkplain LeaseLock#in in a database}, whose fence needs a lease.
 *
 * <p>Semaphores, read locks and write locks fail open like plain locks, but {@link Leasehold#lockAll(String...)}
 * cannot. An open transaction keeps a granted lease as usual, and also commits if there was none.
 */
public final class FailOpenLock {
    private final LeaseLock lock;

    /**
     * Work that may run without its lock.
     *
     * @param <T> the type of its result
     * @param <E> the type of its checked exception
     */
    @FunctionalInterface
    public interface Work<T, E extends Exception> {
        /**
         * Does the work.
         *
         * @param held has the lease, unless the store is unreachable
         * @return any value but a stream or a publisher; if it is a future, the call lasts until that is done
         * @throws E if the work failed
         * @throws InterruptedException if the work was told to stop
         */
        T run(Held held) throws E, InterruptedException;
    }

    FailOpenLock(LeaseLock lock) {
        this.lock = lock;
    }

    /**
     * Like {@link #run(Duration, Work)}, and waits for a busy lock without a limit.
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
     * Like {@link LeaseLock#run(Duration, LeaseLock.Work)}, but also does the work if the store is unreachable.
     *
     * @param <T> the type of the work's result
     * @param <E> the type of its checked exception
     * @param wait the longest wait; zero makes one attempt
     * @param work the work
     * @return what the work returned
     * @throws E what the work threw
     * @throws InterruptedException if the thread is interrupted while it waits, or the work throws it
     * @throws BusyException if the lock is not free; after a wait, its subclass {@link TimedOutException}
     * @throws LeaseLostException if the work had a lease and lost it
     */
    public <T, E extends Exception> T run(Duration wait, Work<T, E> work) throws E, InterruptedException {
        Arguments.required(work, "work");
        return runHere(Arguments.duration(wait, "wait"), work);
    }

    /**
     * Like {@link #runAsync(Duration, Work)}, and waits for a busy lock without a limit.
     *
     * @param <T> the type of the work's result
     * @param work the work
     * @return a future of what {@link #run(Work)} returns or throws
     */
    public <T> CompletableFuture<T> runAsync(Work<T, ? extends Exception> work) {
        return runLater(null, work);
    }

    /**
     * Like {@link LeaseLock#runAsync(Duration, LeaseLock.Work)}, but also does the work if the store is unreachable.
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
     * Like {@link #runAsync(Duration, Work, Executor)}, and waits for a busy lock without a limit.
     *
     * @param <T> the type of the work's result
     * @param work the work
     * @param executor runs the wait and the work
     * @return a future of what {@link #run(Work)} returns or throws
     */
    public <T> CompletableFuture<T> runAsync(Work<T, ? extends Exception> work, Executor executor) {
        Arguments.required(work, "work");
        Duration limit = lock.waitLimit(Mode.WAIT, null);
        return Runner.submit(executor, () -> runHere(limit, work));
    }

    /**
     * Like {@link LeaseLock#runAsync(Duration, LeaseLock.Work, Executor)}, but also does the work if the store is
     * unreachable.
     *
     * @param <T> the type of the work's result
     * @param wait the longest wait, from when the executor starts the task
     * @param work the work
     * @param executor runs the wait and the work
     * @return a future of what {@link #run(Duration, Work)} returns or throws
     */
    public <T> CompletableFuture<T> runAsync(Duration wait, Work<T, ? extends Exception> work, Executor executor) {
        Arguments.duration(wait, "wait");
        Arguments.required(work, "work");
        return Runner.submit(executor, () -> run(wait, work));
    }

    /**
     * Waits until the lock is held or the store counts as unreachable.
     *
     * @return the result, which the caller must close
     * @throws InterruptedException if the thread is interrupted
     */
    public Held acquire() throws InterruptedException {
        lock.withoutWork();
        return watch(take(Mode.WAIT, null, Call::await));
    }

    /**
     * Like {@link #acquire()}, with a limit.
     *
     * @param wait the longest wait; zero makes one attempt
     * @return the result, which the caller must close
     * @throws BusyException if the lock is not free; after a wait, its subclass {@link TimedOutException}
     * @throws InterruptedException if the thread is interrupted
     */
    public Held acquire(Duration wait) throws InterruptedException {
        lock.withoutWork();
        return watch(take(Mode.WAIT, Arguments.duration(wait, "wait"), Call::await));
    }

    /** {@return the result of one attempt, which the caller must close} It is empty only if the lock is busy. */
    public Optional<Held> tryAcquire() {
        lock.withoutWork();
        return Optional.ofNullable(watch(take(Mode.TRY, null, Call::awaitUninterruptibly)));
    }

    /** {@return a future of <code>acquire()</code>} */
    public CompletableFuture<Held> acquireAsync() {
        return acquireLater(null);
    }

    /**
     * Like {@link #acquire(Duration)}, without blocking.
     *
     * @param wait the longest wait
     * @return a future of the result, which the caller must close
     */
    public CompletableFuture<Held> acquireAsync(Duration wait) {
        return acquireLater(Arguments.duration(wait, "wait"));
    }

    /** {@return a future of <code>tryAcquire()</code>} */
    public CompletableFuture<Optional<Held>> tryAcquireAsync() {
        lock.withoutWork().refuseOldSnapshot();
        Function<Reply, Optional<Held>> read = reply -> Optional.ofNullable(watch(read(reply)));
        Consumer<Optional<Held>> discard = held -> held.ifPresent(Held::discard);
        return GrantFuture.start(() -> Call.async(() -> lock.startFailingOpen(Mode.TRY, null), read, discard),
                held -> held.map(Held::isUsable).orElse(true), discard);
    }

    /**
     * Returns this lock as a {@link java.util.concurrent.locks.Lock}.
     *
     * @return a lock that its thread may enter again
     * @throws IllegalStateException for a semaphore
     */
    public ReentrantFailOpenLock reentrant() {
        return new ReentrantFailOpenLock(lock.reentrant());
    }

    /**
     * Returns the read-write lock of this name, with these options. Both of its sides fail open.
     *
     * @return a lock whose threads may enter it again
     * @throws IllegalStateException for a semaphore
     */
    public ReentrantReadWriteFailOpenLock reentrantReadWrite() {
        return new ReentrantReadWriteFailOpenLock(lock.reentrantReadWrite());
    }

    @Override
    public String toString() {
        return "FailOpen" + lock;
    }

    /** Acquires on this thread, or returns {@code null} if a try finds the lock busy. */
    <E extends Exception> Held take(Mode mode, Duration wait, Waiter<E> waiter) throws E {
        Lease kept = lock.borrowKept();
        if (kept == null) {
            lock.refuseOldSnapshot();
        }
        Held held = kept != null ? new Held(kept) : read(waiter.await(lock.startFailingOpen(mode, wait)));
        if (held != null) {
            held.lease().ifPresent(lock::keepInTransactions);
        }
        return held;
    }

    private Held read(Reply reply) {
        return switch (Acquired.read(reply)) {
            case BUSY -> null;
            case LEASE -> new Held(Lease.receive(reply));
            case UNPROTECTED -> new Held(lock.name(), (StoreException) Errors.read(reply));
        };
    }

    private Held watch(Held held) {
        if (held != null) {
            held.lease().ifPresent(lock::watch);
        }
        return held;
    }

    private CompletableFuture<Held> acquireLater(Duration wait) {
        lock.withoutWork().refuseOldSnapshot();
        Function<Reply, Held> read = reply -> watch(read(reply));
        return GrantFuture.start(() -> Call.async(() -> lock.startFailingOpen(Mode.WAIT, wait), read, Held::discard),
                Held::isUsable, Held::discard);
    }

    private <T> CompletableFuture<T> runLater(Duration wait, Work<T, ? extends Exception> work) {
        Arguments.required(work, "work");
        return Runner.async(() -> lock.startFailingOpen(Mode.WAIT, wait), reply -> runWith(read(reply), work));
    }

    private <T, E extends Exception> T runHere(Duration wait, Work<T, E> work) throws E, InterruptedException {
        return runWith(take(Mode.WAIT, wait, Call::await), work);
    }

    private <T, E extends Exception> T runWith(Held held, Work<T, E> work) throws E, InterruptedException {
        if (held.lease().isEmpty()) {
            return Runner.finished(work.run(held), null);
        }
        return lock.<T, E>runUnder(held.lease().get(), lease -> work.run(held));
    }
}
