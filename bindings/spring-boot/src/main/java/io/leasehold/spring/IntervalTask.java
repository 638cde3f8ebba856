package io.leasehold.spring;

import io.leasehold.Job;
import io.leasehold.JobResult;
import io.leasehold.JobRun;
import java.time.Duration;
import java.time.Instant;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.scheduling.SchedulingAwareRunnable;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.util.ReflectionUtils;

/** One tick of a job with a fixed rate or delay. Spring ticks on every node, and a cooldown skips all but one. */
final class IntervalTask implements SchedulingAwareRunnable {
    private static final Log LOG = LogFactory.getLog(LockedJob.class);
    /** The cooldown of a fixed rate ends early by a tenth, up to this, so that the next tick finds the lock free. */
    private static final Duration MAX_MARGIN = Duration.ofSeconds(1);
    /** Covers the rounding of the time that is left of a cooldown. */
    private static final Duration ROUNDING = Duration.ofMillis(10);

    private final MethodTask task;
    private final Supplier<Job> job;
    private final Interval interval;
    private final String qualifier;
    private final Supplier<TaskScheduler> scheduler;
    private final BooleanSupplier isActive;
    private final AtomicBoolean ranLastTick = new AtomicBoolean();

    /** The time between two runs, which counts from the start of the first or from its end. */
    record Interval(Duration length, boolean isFromEnd) {
        Duration cooldownFromStart() {
            return isFromEnd ? length : length.minus(Collections.min(List.of(length.dividedBy(10), MAX_MARGIN)));
        }
    }

    IntervalTask(MethodTask task, Supplier<Job> job, Interval interval, String qualifier,
            Supplier<TaskScheduler> scheduler, BooleanSupplier isActive) {
        this.task = task;
        this.job = job;
        this.interval = interval;
        this.qualifier = qualifier;
        this.scheduler = scheduler;
        this.isActive = isActive;
    }

    @Override
    public void run() {
        if (!isActive.getAsBoolean()) {
            return;
        }
        boolean followsOwnRun = ranLastTick.getAndSet(false);
        Duration atLeast = longer(task.method().atLeast(), interval.cooldownFromStart());
        try {
            if (job.get().atLeast(atLeast).run(this::work) instanceof JobResult.Skipped<?> skip) {
                LOG.debug(task.method().title() + ": " + skip);
                if (followsOwnRun && skip.reason() == JobResult.Reason.COOLDOWN) {
                    skip.remaining().ifPresent(this::repeatAfter);
                }
            }
        } catch (InterruptedException interrupt) {
            Thread.currentThread().interrupt();
        } catch (Exception failure) {
            ReflectionUtils.rethrowRuntimeException(failure);
        }
    }

    @Override
    public String getQualifier() {
        return qualifier;
    }

    @Override
    public String toString() {
        return task.runnable().toString();
    }

    private Object work(JobRun run) throws Exception {
        ranLastTick.set(true);
        long start = System.nanoTime();
        boolean holds = task.method().holdsAfterFailure();
        try {
            task.run(run);
            holds = true;
            return null;
        } finally {
            if (interval.isFromEnd() && holds) {
                Duration leftOfAtLeast = task.method().atLeast().minusNanos(System.nanoTime() - start);
                run.lease().releaseWithCooldown(longer(interval.length(), leftOfAtLeast));
            }
        }
    }

    /** A run that began late, as behind another task, delays the next one instead of costing a whole interval. */
    private void repeatAfter(Duration cooldown) {
        if (cooldown.compareTo(interval.length().dividedBy(2)) <= 0) {
            scheduler.get().schedule(this, Instant.now().plus(cooldown).plus(ROUNDING));
        }
    }

    private static Duration longer(Duration first, Duration second) {
        return first.compareTo(second) >= 0 ? first : second;
    }
}
