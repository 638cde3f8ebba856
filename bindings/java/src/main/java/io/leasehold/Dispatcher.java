package io.leasehold;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** The thread that learns from the engine which calls should be polled again. It runs no code of the application. */
final class Dispatcher {
    private static final Map<Long, Runnable> LISTENERS = new ConcurrentHashMap<>();

    private Dispatcher() {
    }

    static void start() {
        Threads.daemon("leasehold-dispatcher", Dispatcher::run).start();
    }

    static void listen(long call, Runnable listener) {
        LISTENERS.put(call, listener);
    }

    static void forget(long call) {
        LISTENERS.remove(call);
    }

    /** Runs a task on a thread that must survive it. */
    static void contain(Runnable task) {
        try {
            task.run();
        } catch (RuntimeException | Error error) {
            Thread.currentThread().getUncaughtExceptionHandler().uncaughtException(Thread.currentThread(), error);
        }
    }

    private static void run() {
        while (true) {
            contain(Dispatcher::dispatch);
        }
    }

    private static void dispatch() {
        Reply woken = Native.invoke(Native::nextWoken, Native.NO_HANDLE);
        for (long left = woken.number(); left > 0; left--) {
            Runnable listener = LISTENERS.get(woken.number());
            if (listener != null) {
                contain(listener);
            }
        }
    }
}
