package io.leasehold;

import java.util.ArrayDeque;
import java.util.Queue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.LockSupport;
import java.util.concurrent.locks.ReentrantLock;

/**
 * The pool that runs the application's code. Beyond a few threads, it grows only while its queue stalls, so code that
 * blocks holds up nothing else and short tasks share threads.
 *
 * <p>While more tasks are queued than threads are idle, one spare thread watches the queue, and joins in if it stalls.
 */
final class Callbacks {
    /** Up to this many threads start without a stall. */
    private static final int EAGER_THREADS = Math.max(4, Runtime.getRuntime().availableProcessors());
    /** The queue has stalled if no task was taken in one interval, or if it was never empty in {@code PATIENCE}. */
    private static final long INTERVAL = TimeUnit.MILLISECONDS.toNanos(2);
    private static final int PATIENCE = 50;
    private static final long KEEP_ALIVE = TimeUnit.SECONDS.toNanos(10);

    private static final ReentrantLock LOCK = new ReentrantLock();
    private static final Condition QUEUED = LOCK.newCondition();
    private static final Queue<Runnable> QUEUE = new ArrayDeque<>();
    private static int workers;
    private static int idle;
    private static long taken;
    private static boolean hasSpare;

    private Callbacks() {
    }

    static void execute(Runnable task) {
        LOCK.lock();
        try {
            QUEUE.add(task);
            QUEUED.signal();
            if (QUEUE.size() > idle) {
                startSpare();
            }
        } finally {
            LOCK.unlock();
        }
    }

    /** Wakes the idle threads, which end if no client is left. */
    static void endIdleThreads() {
        LOCK.lock();
        try {
            QUEUED.signalAll();
        } finally {
            LOCK.unlock();
        }
    }

    private static void startSpare() {
        if (!hasSpare) {
            Threads.start("leasehold-callback", Callbacks::run);
            hasSpare = true;
        }
    }

    private static void run() {
        boolean isWorker = awaitStall();
        while (isWorker) {
            isWorker = runNext();
        }
    }

    /** Returns whether the spare thread has become a worker. It ends once the queue has been empty for a while. */
    private static boolean awaitStall() {
        LOCK.lock();
        try {
            int behind = 0;
            int quiet = 0;
            while (workers >= EAGER_THREADS && behind < PATIENCE) {
                long before = QUEUE.size() > idle ? taken : -1;
                pause();
                boolean isBehind = QUEUE.size() > idle;
                if (isBehind && taken == before) {
                    break;
                }
                behind = isBehind ? behind + 1 : 0;
                quiet = isBehind ? 0 : quiet + 1;
                if (quiet == PATIENCE || quiet > 0 && !Background.isNeeded()) {
                    return false;
                }
            }
            workers++;
            return true;
        } finally {
            hasSpare = false;
            LOCK.unlock();
        }
    }

    private static void pause() {
        LOCK.unlock();
        try {
            LockSupport.parkNanos(INTERVAL);
        } finally {
            LOCK.lock();
        }
    }

    /** This is a method of its own so that an idle thread does not keep its last task alive. */
    private static boolean runNext() {
        Runnable task = take();
        if (task != null) {
            // An interrupt that was meant for the previous task must not reach this one.
            Thread.interrupted();
            Threads.contain(task);
        }
        return task != null;
    }

    /** Returns {@code null} if the worker should end. */
    private static Runnable take() {
        LOCK.lock();
        try {
            long left = KEEP_ALIVE;
            while (QUEUE.isEmpty() && left > 0 && Background.isNeeded()) {
                left = awaitTask(left);
            }
            if (QUEUE.isEmpty()) {
                workers--;
                return null;
            }
            Runnable task = QUEUE.remove();
            taken++;
            if (QUEUE.size() > idle) {
                Threads.contain(Callbacks::startSpare);
            }
            return task;
        } finally {
            LOCK.unlock();
        }
    }

    private static long awaitTask(long nanos) {
        idle++;
        try {
            return QUEUED.awaitNanos(nanos);
        } catch (InterruptedException stray) {
            return nanos;
        } finally {
            idle--;
        }
    }
}
