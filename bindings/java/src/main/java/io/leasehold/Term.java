package io.leasehold;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/** One period of leadership. If renewals fail, it starts to end a sixth of the TTL before its lease expires. */
public final class Term implements AutoCloseable {
    private final long token;
    private final long handle;
    private final CompletableFuture<Void> ending;
    private final CountDownLatch ended = new CountDownLatch(1);

    Term(Reply reply) {
        token = reply.number();
        handle = reply.number();
        ending = Call.async(() -> new Call(Native::termEnding, handle)).thenRun(ended::countDown);
    }

    /** {@return the fencing token} */
    public long token() {
        return token;
    }

    /** {@return whether the leader may start more work} */
    public boolean isLeading() {
        try {
            return !Native.invoke(Native::checkTerm, handle).flag();
        } catch (LeaseLostException over) {
            return false;
        }
    }

    /**
     * Checks the term against the local clock, without a request. Call it before each write.
     *
     * @return the fencing token
     * @throws LeaseLostException if the term is over
     */
    public long check() {
        Native.invoke(Native::checkTerm, handle);
        return token;
    }

    /**
     * Sleeps between two steps of work, and wakes early if the term starts to end.
     *
     * @param time the longest sleep
     * @return whether the leader may start more work
     * @throws InterruptedException if the thread is interrupted
     */
    public boolean sleep(Duration time) throws InterruptedException {
        return !ended.await(Request.checked(time).toNanos(), TimeUnit.NANOSECONDS) && isLeading();
    }

    /** {@return a future that completes when the leader should stop, or has resigned} */
    public CompletableFuture<Void> ending() {
        return ending.thenRunAsync(() -> { }, Threads.CALLBACKS);
    }

    /** Resigns. It does nothing a second time, and only logs a failure, since the term is over in any case. */
    @Override
    public void close() {
        try {
            new Call(Native::resign, handle).awaitUninterruptibly();
        } catch (LeaseLostException | StoreException | ConfigException error) {
            Logs.LOGGER.log(Level.WARNING, "the term did not end cleanly: {0}", error.getMessage());
        }
    }
}
