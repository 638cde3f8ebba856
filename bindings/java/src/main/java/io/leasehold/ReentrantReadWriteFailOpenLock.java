package io.leasehold;

import java.util.concurrent.locks.ReadWriteLock;

/** A {@link ReentrantReadWriteLeaseLock} whose two sides go on without a lease if the store is unreachable. */
public final class ReentrantReadWriteFailOpenLock implements ReadWriteLock {
    private final ReentrantFailOpenLock read;
    private final ReentrantFailOpenLock write;

    ReentrantReadWriteFailOpenLock(ReentrantReadWriteLeaseLock lock) {
        read = new ReentrantFailOpenLock(lock.readLock());
        write = new ReentrantFailOpenLock(lock.writeLock());
    }

    @Override
    public ReentrantFailOpenLock readLock() {
        return read;
    }

    @Override
    public ReentrantFailOpenLock writeLock() {
        return write;
    }
}
