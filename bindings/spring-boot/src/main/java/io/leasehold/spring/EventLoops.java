package io.leasehold.spring;

import io.leasehold.Mistakes;
import io.leasehold.Mistakes.Moment;
import java.util.Map;
import org.apache.commons.logging.LogFactory;
import org.springframework.util.ClassUtils;
import reactor.core.scheduler.Schedulers;

/** Recognises the threads of Reactor and Netty that must not wait. The application may have neither library. */
final class EventLoops {
    private static final boolean HAS_REACTOR =
            ClassUtils.isPresent("reactor.core.scheduler.Schedulers", EventLoops.class.getClassLoader());

    private EventLoops() {
    }

    static boolean isCurrentThread() {
        return HAS_REACTOR && Schedulers.isInNonBlockingThread() || isNettys(Thread.currentThread().getClass());
    }

    /** Warns, once for each method, of a call that is about to wait on an event loop for a lock, a job or a key. */
    static void warnIfBlocked(String title, Object wanted, String advice) {
        if (isCurrentThread()) {
            Mistakes.report("blocked-event-loop", Moment.BEFORE, Mistakes.isStrict(wanted), title,
                    Map.of("function", title, "advice", advice)).ifPresent(LogFactory.getLog(Locked.class)::warn);
        }
    }

    /** Like {@link #warnIfBlocked(String, Object, String)}, for an annotation that has no form without blocking. */
    static void warnIfBlocked(String title, Object wanted) {
        warnIfBlocked(title, wanted, "call it in Mono.fromCallable(..).subscribeOn(Schedulers.boundedElastic())");
    }

    private static boolean isNettys(Class<?> thread) {
        return thread != null && (thread.getName().equals("io.netty.util.concurrent.FastThreadLocalThread")
                || isNettys(thread.getSuperclass()));
    }
}
