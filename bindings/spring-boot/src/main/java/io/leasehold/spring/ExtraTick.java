package io.leasehold.spring;

import java.time.Duration;
import java.time.Instant;
import java.util.concurrent.Future;
import java.util.concurrent.RejectedExecutionException;
import java.util.function.Supplier;
import org.apache.commons.logging.LogFactory;
import org.springframework.scheduling.SchedulingAwareRunnable;
import org.springframework.scheduling.TaskScheduler;

/**
 * The one tick that a job with a fixed rate or delay may have between those of Spring.
 *
 * <p>It is scheduled as a repeating task, and cancels itself. So it gets the same thread and error handler as the other
 * ticks, and a scheduler that awaits its tasks at shutdown does not wait until it is due.
 */
final class ExtraTick {
    private final Supplier<TaskScheduler> scheduler;
    private final IntervalTask.Interval interval;
    private final String qualifier;
    private Future<?> pending;

    private final class Task implements SchedulingAwareRunnable {
        private final Runnable action;

        Task(Runnable action) {
            this.action = action;
        }

        @Override
        public void run() {
            cancel();
            action.run();
        }

        @Override
        public String getQualifier() {
            return qualifier;
        }
    }

    ExtraTick(Supplier<TaskScheduler> scheduler, IntervalTask.Interval interval, String qualifier) {
        this.scheduler = scheduler;
        this.interval = interval;
        this.qualifier = qualifier;
    }

    /** Replaces the pending tick. It plans none if one of Spring's is sure to come first. */
    synchronized void plan(Duration delay, Runnable action) {
        cancel();
        if (delay.compareTo(interval.length()) >= 0) {
            return;
        }
        Instant time = scheduler.get().getClock().instant().plus(delay);
        try {
            pending = interval.isFromEnd()
                    ? scheduler.get().scheduleWithFixedDelay(new Task(action), time, interval.length())
                    : scheduler.get().scheduleAtFixedRate(new Task(action), time, interval.length());
        } catch (RejectedExecutionException shutDown) {
            LogFactory.getLog(LockedJob.class).debug("The scheduler takes no more tasks", shutDown);
        }
    }

    synchronized void cancel() {
        if (pending != null) {
            pending.cancel(false);
            pending = null;
        }
    }
}
