package io.leasehold.support;

import java.time.Duration;
import java.util.concurrent.Callable;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;

/** Waits that fail after a time that only a hang reaches. */
public final class Await {
    public static final Duration TIMEOUT = Duration.ofSeconds(60);
    /** A TTL, time limit or timeout that a test waits out, and that a stall of a busy machine does not reach. */
    public static final Duration SHORT = Duration.ofSeconds(5);
    /** A lease with the short TTL lasts this long only if it is renewed. */
    public static final Duration PAST_SHORT = SHORT.plusSeconds(1);

    private Await() {
    }

    public static void until(Callable<Boolean> condition) throws Exception {
        long end = System.nanoTime() + TIMEOUT.toNanos();
        while (!condition.call()) {
            if (System.nanoTime() - end > 0) {
                throw new AssertionError("the condition never became true");
            }
            Thread.sleep(5);
        }
    }

    public static <T> T result(Future<T> future) throws Exception {
        return future.get(TIMEOUT.toSeconds(), TimeUnit.SECONDS);
    }

    /** Starts a task on a new thread. Cancelling the future interrupts it. */
    public static <T> Future<T> inThread(Callable<T> task) {
        FutureTask<T> future = new FutureTask<>(task);
        Thread thread = new Thread(future);
        thread.setDaemon(true);
        thread.start();
        return future;
    }
}
