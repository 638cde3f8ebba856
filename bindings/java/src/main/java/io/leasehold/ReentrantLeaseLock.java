package io.leasehold;

import io.leasehold.LeaseLock.Mode;
import io.leasehold.LeaseLock.Waiter;
import io.leasehold.ThreadHolds.Hold;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;

/**
 * A {@link Lock} that belongs to a thread. The thread may enter it again without a request, through any object of the
 * same client and name. The options and the token of its first entry apply to all.
 *
 * <p>If the lease is lost, entering again and each {@link #unlock()} throw {@link LeaseLostException}. The unlock still
 * counts, so the thread can lock afresh once it has left. After the lease's {@linkplain Lease#setDeadline deadline},
 * entering again logs a warning, forgets the earlier entries and acquires the lock afresh.
 * After {@link Leasehold#reset()}, it does the same without the warning.
 *
 * <p>If a thread ends without {@code unlock}, the lock stays held, and a warning names the thread.
 */
public final class ReentrantLeaseLock implements Lock {
    private final LeaseLock lock;
    private final ThreadHolds holds;
    private final String name;
    private final boolean isShared;
    /** It is set only inside a {@link ReentrantFailOpenLock}. */
    private final boolean failsOpen;

    ReentrantLeaseLock(LeaseLock lock, ThreadHolds holds, boolean isShared, boolean failsOpen) {
        this.lock = lock;
        this.holds = holds;
        name = lock.name();
        this.isShared = isShared;
        this.failsOpen = failsOpen;
    }

    /** {@return the lock's name} */
    public String name() {
        return name;
    }

    /**
     * Waits for the lock, even through an interrupt.
     *
     * @throws IllegalStateException if this is a write lock and the thread holds only the read lock
     */
    @Override
    public void lock() {
        leaveIfAbandoned();
        if (!reenter()) {
            enter(Mode.WAIT, null, Call::awaitUninterruptibly);
        }
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
        throwIfInterrupted();
        leaveIfAbandoned();
        if (!reenter()) {
            enter(Mode.WAIT, null, Call::await);
        }
    }

    /**
     * Like {@link #tryLock(long, TimeUnit)}, but a failure is an exception that names the holder.
     *
     * @param wait the longest wait; zero makes one attempt
     * @throws BusyException if the lock is not free; after a wait, its subclass {@link TimedOutException}
     * @throws InterruptedException if the thread is interrupted
     */
    public void lockWithin(Duration wait) throws InterruptedException {
        Duration limit = Arguments.duration(wait, "wait");
        leaveIfAbandoned();
        if (!reenter()) {
            enter(Mode.WAIT, limit, Call::await);
        }
    }

    @Override
    public boolean tryLock() {
        leaveIfAbandoned();
        return !isUpgrade() && (reenter() || enter(Mode.TRY, null, Call::awaitUninterruptibly));
    }

    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        throwIfInterrupted();
        Duration wait = Duration.ofNanos(Math.max(0, Arguments.required(unit, "unit").toNanos(time)));
        leaveIfAbandoned();
        Mode mode = wait.isZero() ? Mode.TRY : Mode.WAIT;
        try {
            return !isUpgrade() && (reenter() || enter(mode, wait, Call::await));
        } catch (BusyException busy) {
            return false;
        }
    }

    /**
     * Leaves the lock, and releases it if this was the thread's last entry.
     *
     * @throws IllegalMonitorStateException if the thread has not entered the lock
     * @throws LeaseLostException if the lease was lost
     */
    @Override
    public void unlock() {
        Hold hold = requireHold();
        count(hold, -1);
        if (hold.reads == 0 && hold.writes == 0) {
            holds.remove(name);
            hold.lease.close();
            return;
        }
        hold.lease.check();
        if (!isShared && hold.writes == 0) {
            downgrade(hold.lease);
        }
    }

    /**
     * Conditions are not supported.
     *
     * @return nothing
     * @throws UnsupportedOperationException always
     */
    @Override
    public Condition newCondition() {
        throw new UnsupportedOperationException("a distributed lock has no conditions");
    }

    /**
     * Returns the current thread's lease, for its token, {@link Lease#check()} and {@link Lease#onLost}. End it with
     * {@link #unlock()}, not by closing it.
     *
     * @return the lease
     * @throws IllegalMonitorStateException if the thread has not entered the lock
     */
    public Lease lease() {
        return requireHold().lease;
    }

    /** {@return how often the current thread has entered the lock and not left it} */
    public int getHoldCount() {
        Hold hold = holds.get(name);
        return hold == null ? 0 : isShared ? hold.reads : hold.writes;
    }

    /**
     * {@return whether the current thread has entered the lock, and so must unlock it} The lease may have been lost
     * since; {@link Lease#isValid()} tells.
     */
    public boolean isHeldByCurrentThread() {
        return getHoldCount() > 0;
    }

    @Override
    public String toString() {
        return "Reentrant" + lock;
    }

    ReentrantLeaseLock failingOpen() {
        return new ReentrantLeaseLock(lock, holds, isShared, true);
    }

    int unprotectedEntries() {
        return holds.unprotectedEntries(name, isShared);
    }

    /** Leaves an entry that has no lease, and returns whether the thread had one. */
    boolean leaveUnprotected() {
        if (unprotectedEntries() == 0) {
            return false;
        }
        holds.countUnprotected(name, isShared, -1);
        return true;
    }

    /** Forgets the entries that this thread is not going to leave. */
    private void leaveIfAbandoned() {
        Hold hold = holds.get(name);
        if (hold == null) {
            return;
        }
        if (hold.isReset) {
            forget(hold);
        } else if (hold.lease.hasDeadline()) {
            leaveIfPastDeadline(hold);
        }
    }

    /** Redisson's users leave a lock to its lease time, and take it again later. */
    private void leaveIfPastDeadline(Hold hold) {
        try {
            hold.lease.check();
        } catch (LeaseLostException lost) {
            if (lost.reason() == LeaseLostException.Reason.HELD_TOO_LONG) {
                forget(hold);
                Mistakes.before("missing-unlock", hold.lease.isStrict(), null, Map.of("name", name));
            }
        }
    }

    private void forget(Hold hold) {
        holds.remove(name);
        hold.lease.setKeepable(null);
        hold.lease.releaseAsync();
    }

    private boolean isUpgrade() {
        Hold hold = holds.get(name);
        return hold != null && !isShared && hold.writes == 0;
    }

    private boolean reenter() {
        if (isUpgrade()) {
            throw new IllegalStateException("a reader of " + name + " would wait for itself to get the write lock");
        }
        Hold hold = holds.get(name);
        if (hold != null) {
            hold.lease.check();
            count(hold, 1);
        }
        return hold != null;
    }

    /** Asks the store, and returns {@code false} if a try finds the lock busy. */
    private <E extends Exception> boolean enter(Mode mode, Duration wait, Waiter<E> waiter) throws E {
        if (!failsOpen) {
            return enterWith(lock.take(mode, wait, waiter));
        }
        Held held = lock.failOpen().take(mode, wait, waiter);
        if (held == null) {
            return false;
        }
        if (held.lease().isPresent()) {
            return enterWith(held.lease().get());
        }
        holds.countUnprotected(name, isShared, 1);
        return true;
    }

    private boolean enterWith(Lease lease) {
        if (lease != null) {
            count(holds.add(name, lease), 1);
        }
        return lease != null;
    }

    private void count(Hold hold, int change) {
        if (isShared) {
            hold.reads = Math.addExact(hold.reads, change);
        } else {
            hold.writes = Math.addExact(hold.writes, change);
        }
    }

    private Hold requireHold() {
        if (!isHeldByCurrentThread()) {
            throw new IllegalMonitorStateException("this thread does not hold " + name);
        }
        return holds.get(name);
    }

    /** If this fails, the lease stays exclusive for longer, which is safe. */
    private void downgrade(Lease lease) {
        try {
            lease.downgrade();
        } catch (UnsupportedException | StoreException | ConfigException error) {
            Logs.LOGGER.log(Level.DEBUG, "{0} stays exclusive: {1}", name, error.getMessage());
        }
    }

    private static void throwIfInterrupted() throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
    }
}
