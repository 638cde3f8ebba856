package io.leasehold;

import java.util.concurrent.locks.ReadWriteLock;

/**
 * A {@link ReadWriteLock} whose waiters are served in arrival order. A writer may also take the read lock, and remains
 * a reader after it has left the write lock. A reader cannot take the write lock.
 *
 * <p>After such a downgrade on etcd or ZooKeeper, other readers still wait until the thread has left both locks. If a
 * reader asks for the write lock, {@code lock} throws {@link IllegalStateException}, and {@code tryLock} returns
 * {@code false}.
 */
public final class ReentrantReadWriteLeaseLock implements ReadWriteLock {
    private final ReentrantLeaseLock read;
    private final ReentrantLeaseLock write;

    ReentrantReadWriteLeaseLock(ReentrantLeaseLock read, ReentrantLeaseLock write) {
        this.read = read;
        this.write = write;
    }

    @Override
    public ReentrantLeaseLock readLock() {
        return read;
    }

    @Override
    public ReentrantLeaseLock writeLock() {
        return write;
    }
}
