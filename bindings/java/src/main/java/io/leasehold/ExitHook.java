package io.leasehold;

/**
 * Sends pending releases when the JVM exits on Windows, which ends the engine's threads before the native library's
 * own exit handler could run. The hook exists only while a client does, since it keeps its class loader alive.
 */
final class ExitHook {
    private static final boolean IS_NEEDED = Platform.current().isWindows();

    private static int clients;
    private static Thread hook;

    private ExitHook() {
    }

    static synchronized void retain() {
        if (IS_NEEDED && clients++ == 0) {
            hook = Threads.create("leasehold-exit", () -> Native.invoke(Native::flushBeforeExit, Native.NO_HANDLE));
            unlessExiting(() -> Runtime.getRuntime().addShutdownHook(hook));
        }
    }

    static synchronized void release() {
        if (IS_NEEDED && --clients == 0) {
            unlessExiting(() -> Runtime.getRuntime().removeShutdownHook(hook));
        }
    }

    static void unlessExiting(Runnable change) {
        try {
            change.run();
        } catch (IllegalStateException exiting) {
            // The hooks have started, and can no longer be changed.
        }
    }
}
