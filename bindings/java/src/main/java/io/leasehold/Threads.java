package io.leasehold;

import java.lang.invoke.MethodHandleProxies;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.security.PrivilegedAction;
import java.util.function.Predicate;

/** The binding's own threads. All are daemons, so none keeps the JVM running. */
final class Threads {
    /** Before this version, a new thread refers to the class loaders of all code on its creator's stack. */
    private static final int WITHOUT_ACCESS_CONTROL = 24;
    private static final Predicate<Thread> IS_VIRTUAL = findIsVirtual();

    private Threads() {
    }

    static void start(String name, Runnable task) {
        create(name, task).start();
    }

    /** Returns a thread that keeps no class loader alive but the binding's. */
    @SuppressWarnings("removal")
    static Thread create(String name, Runnable task) {
        PrivilegedAction<Thread> create = () -> new Thread(null, task, name, 0, false);
        Thread thread = Runtime.version().feature() < WITHOUT_ACCESS_CONTROL
                ? java.security.AccessController.doPrivileged(create) : create.run();
        thread.setDaemon(true);
        thread.setContextClassLoader(Threads.class.getClassLoader());
        return thread;
    }

    /** Runs a task on one of these threads, which must survive it. */
    static void contain(Runnable task) {
        try {
            task.run();
        } catch (RuntimeException | Error error) {
            Thread.currentThread().getUncaughtExceptionHandler().uncaughtException(Thread.currentThread(), error);
        }
    }

    /** Runs the application's code on one of these threads, with the context class loader of its caller. */
    static void runWith(ClassLoader loader, Runnable task) {
        Thread.currentThread().setContextClassLoader(loader);
        try {
            task.run();
        } finally {
            Thread.currentThread().setContextClassLoader(Threads.class.getClassLoader());
        }
    }

    static boolean isVirtual(Thread thread) {
        return IS_VIRTUAL.test(thread);
    }

    @SuppressWarnings("unchecked")
    private static Predicate<Thread> findIsVirtual() {
        try {
            return MethodHandleProxies.asInterfaceInstance(Predicate.class, MethodHandles.publicLookup()
                    .findVirtual(Thread.class, "isVirtual", MethodType.methodType(boolean.class)));
        } catch (NoSuchMethodException | IllegalAccessException beforeJava21) {
            return thread -> false;
        }
    }
}
