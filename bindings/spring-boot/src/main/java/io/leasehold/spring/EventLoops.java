package io.leasehold.spring;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.commons.logging.LogFactory;
import org.springframework.util.ClassUtils;
import reactor.core.scheduler.Schedulers;

/** Recognises the threads of Reactor and Netty that must not wait. The application may have neither library. */
final class EventLoops {
    private static final boolean HAS_REACTOR =
            ClassUtils.isPresent("reactor.core.scheduler.Schedulers", EventLoops.class.getClassLoader());
    private static final Set<String> WARNED = ConcurrentHashMap.newKeySet();

    private EventLoops() {
    }

    static boolean isCurrentThread() {
        return HAS_REACTOR && Schedulers.isInNonBlockingThread() || isNettys(Thread.currentThread().getClass());
    }

    /** Warns, once for each method, of a call that is about to wait for the store on an event loop. */
    static void warnIfBlocked(String title, String advice) {
        if (isCurrentThread() && WARNED.add(title)) {
            LogFactory.getLog(Locked.class).warn(title + " blocks the event loop " + Thread.currentThread().getName()
                    + ", which may keep the lock's holder from finishing. " + advice + ".");
        }
    }

    /** Like {@link #warnIfBlocked(String, String)}, for an annotation that has no form without blocking. */
    static void warnIfBlocked(String title) {
        warnIfBlocked(title, "Call it in Mono.fromCallable(..).subscribeOn(Schedulers.boundedElastic())");
    }

    private static boolean isNettys(Class<?> thread) {
        return thread != null && (thread.getName().equals("io.netty.util.concurrent.FastThreadLocalThread")
                || isNettys(thread.getSuperclass()));
    }
}
