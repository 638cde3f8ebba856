package io.leasehold;

import java.lang.invoke.MethodHandleProxies;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import java.util.function.Predicate;

/** The binding's own threads. All are daemons, so none keeps the JVM running. */
final class Threads {
    /** Runs users' code. It grows as needed, so code that blocks delays nothing else. */
    static final Executor CALLBACKS = Executors.newCachedThreadPool(task -> daemon("leasehold-callback", task));

    private static final Predicate<Thread> IS_VIRTUAL = findIsVirtual();

    private Threads() {
    }

    static Thread daemon(String name, Runnable task) {
        Thread thread = new Thread(null, task, name, 0, false);
        thread.setDaemon(true);
        thread.setContextClassLoader(Threads.class.getClassLoader());
        return thread;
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
