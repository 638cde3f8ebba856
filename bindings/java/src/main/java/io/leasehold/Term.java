package io.leasehold;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/**
 * One period of leadership. It starts to end when its client is closed or, if renewals fail, a sixth of the TTL before
 * its lease expires.
 */
public final class Term implements AutoCloseable {
    private final long token;
    private final long handle;
    private final CompletableFuture<Void> ending;
    private final CountDownLatch ended = new CountDownLatch(1);
    private volatile Grant grant;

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
        return !ended.await(Arguments.duration(time, "time").toNanos(), TimeUnit.NANOSECONDS) && isLeading();
    }

    /** {@return a future that completes when the leader should stop, or has resigned} */
    public CompletableFuture<Void> ending() {
        return ending.thenRunAsync(() -> { }, Callbacks::execute);
    }

    /** Resigns. It does nothing a second time, and only logs a failure, since the term is over in any case. */
    @Override
    public void close() {
        try {
            resign().awaitUninterruptibly();
        } catch (LeaseLostException | StoreException | ConfigException error) {
            Logs.LOGGER.log(Level.WARNING, "the term did not end cleanly: {0}", error.getMessage());
        }
    }

    long handle() {
        return handle;
    }

    /** Leaves it to the application to end this term. */
    Term watched(ClientState client, String name) {
        grant = Grant.of(client, this, name);
        return this;
    }

    /** Ends a term that no caller has seen, without waiting. */
    void discard() {
        Call.async(this::resign);
    }

    private Call resign() {
        if (grant != null) {
            grant.end();
        }
        return new Call(Native::resign, handle);
    }
}
