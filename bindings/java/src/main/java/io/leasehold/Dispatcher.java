package io.leasehold;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** Learns from the engine which calls should be polled again. Its thread runs no code of the application. */
final class Dispatcher {
    private static final Map<Long, Runnable> LISTENERS = new ConcurrentHashMap<>();

    private Dispatcher() {
    }

    static void listen(long call, Runnable listener) {
        LISTENERS.put(call, listener);
        Background.retain();
    }

    static void forget(long call) {
        if (LISTENERS.remove(call) != null) {
            Background.release();
        }
    }

    /** Waits until calls are woken, and runs their listeners. */
    static void dispatch() {
        Reply woken = Native.invoke(Native::nextWoken, Native.NO_HANDLE);
        for (long left = woken.number(); left > 0; left--) {
            Runnable listener = LISTENERS.get(woken.number());
            if (listener != null) {
                Threads.contain(listener);
            }
        }
    }
}
