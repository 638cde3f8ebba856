package io.leasehold;

import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;

/**
 * A {@link ReentrantLeaseLock} that lets its thread in without a lease if the store is unreachable, as a
 * {@link FailOpenLock} does. It then excludes nobody, not even the other threads of this JVM. {@link #lease()} tells.
 *
 * <p>An entry without a lease holds nothing, so a nested entry asks the store again, and one through a lock that does
 * not fail open can throw {@link StoreException}. Leave each entry through the kind of lock that made it.
 */
public final class ReentrantFailOpenLock implements Lock {
    private final ReentrantLeaseLock lock;

    ReentrantFailOpenLock(ReentrantLeaseLock lock) {
        this.lock = lock.failingOpen();
    }

    /** {@return the lock's name} */
    public String name() {
        return lock.name();
    }

    /**
     * Waits, even through an interrupt, until the lock is held or the store counts as unreachable.
     *
     * @throws IllegalStateException if this is a write lock and the thread holds only the read lock
     */
    @Override
    public void lock() {
        lock.lock();
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
        lock.lockInterruptibly();
    }

    /**
     * Like {@link #tryLock(long, TimeUnit)}, but a busy lock is an exception that names the holder.
     *
     * @param wait the longest wait; zero makes one attempt
     * @throws BusyException if the lock is not free; after a wait, its subclass {@link TimedOutException}
     * @throws InterruptedException if the thread is interrupted
     */
    public void lockWithin(Duration wait) throws InterruptedException {
        lock.lockWithin(wait);
    }

    @Override
    public boolean tryLock() {
        return lock.tryLock();
    }

    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        return lock.tryLock(time, unit);
    }

    /**
     * Leaves the lock. If a nested entry has got a lease, that lasts until the thread's last entry has left.
     *
     * @throws IllegalMonitorStateException if the thread has not entered the lock
     * @throws LeaseLostException if the thread had a lease and lost it
     */
    @Override
    public void unlock() {
        if (!lock.leaveUnprotected()) {
            lock.unlock();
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
        return lock.newCondition();
    }

    /**
     * Returns the current thread's lease. End it with {@link #unlock()}, not by closing it.
     *
     * @return the lease, even if it is lost, or nothing if the thread has entered without one
     * @throws IllegalMonitorStateException if the thread has not entered the lock
     */
    public Optional<Lease> lease() {
        if (lock.unprotectedEntries() > 0 && !lock.isHeldByCurrentThread()) {
            return Optional.empty();
        }
        return Optional.of(lock.lease());
    }

    /** {@return how often the current thread has entered the lock and not left it, with or without a lease} */
    public int getHoldCount() {
        return lock.getHoldCount() + lock.unprotectedEntries();
    }

    /**
     * {@return whether the current thread has entered the lock, and so must unlock it} It may have no lease;
     * {@link #lease()} tells.
     */
    public boolean isHeldByCurrentThread() {
        return getHoldCount() > 0;
    }

    @Override
    public String toString() {
        return "FailOpen" + lock;
    }
}
