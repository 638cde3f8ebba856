package io.leasehold.spring;

import io.leasehold.JobResult;
import io.leasehold.JobRun;
import io.leasehold.SpringJobs;
import io.leasehold.StoreException;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.scheduling.SchedulingAwareRunnable;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.util.ReflectionUtils;

/**
 * One tick of a job with a fixed rate or delay. Spring ticks on every node, and a cooldown skips all but one. A node
 * that is skipped tries again when the job is due, since its next tick may be a whole interval later.
 */
final class IntervalTask implements SchedulingAwareRunnable {
    private static final Log LOG = LogFactory.getLog(LockedJob.class);
    /** The cooldown of a fixed rate ends early by a tenth, up to this, so that the next tick finds the lock free. */
    private static final Duration MAX_MARGIN = Duration.ofSeconds(1);
    /** Covers the rounding of the time that is left of a cooldown. */
    private static final Duration ROUNDING = Duration.ofMillis(10);
    /** How often a node reads the lock while the job runs elsewhere. A standby does the same. */
    private static final int READS_PER_TTL = 4;

    private final MethodTask task;
    private final JobAdvisor advisor;
    private final Interval interval;
    private final String qualifier;
    private final Supplier<TaskScheduler> scheduler;
    private final BooleanSupplier isActive;
    private final JobShutdown shutdown;
    private final ExtraTick extraTick;

    /** The time between two runs, which counts from the start of the first or from its end. */
    record Interval(Duration length, boolean isFromEnd) {
        Duration margin() {
            return isFromEnd ? Duration.ZERO : Collections.min(List.of(length.dividedBy(10), MAX_MARGIN));
        }
    }

    IntervalTask(MethodTask task, JobAdvisor advisor, Interval interval, String qualifier,
            Supplier<TaskScheduler> scheduler, BooleanSupplier isActive, JobShutdown shutdown) {
        this.task = task;
        this.advisor = advisor;
        this.interval = interval;
        this.qualifier = qualifier;
        this.scheduler = scheduler;
        this.isActive = isActive;
        this.shutdown = shutdown;
        extraTick = new ExtraTick(scheduler, interval, qualifier);
    }

    @Override
    public void run() {
        extraTick.cancel();
        if (hasEnded()) {
            return;
        }
        Duration atLeast = longer(task.method().atLeast(), interval.length().minus(interval.margin()));
        JobShutdown.Tick tick = shutdown.newTick(this);
        try (tick) {
            JobResult<Object> result = advisor.job(task.method()).atLeast(atLeast).run(run -> work(run, tick));
            if (result instanceof JobResult.Skipped<?> skip) {
                LOG.debug(task.method().title() + ": " + skip);
                tryAgainAfter(skip);
            }
        } catch (InterruptedException interrupt) {
            LOG.warn("The job " + task.method().name() + " was interrupted, and is still due");
            Thread.currentThread().interrupt();
        } catch (Exception failure) {
            if (failure instanceof StoreException && !tick.hasBegun()) {
                extraTick.plan(ttl(), this::runOnceFree);
            }
            ReflectionUtils.rethrowRuntimeException(failure);
        }
    }

    @Override
    public String getQualifier() {
        return qualifier;
    }

    @Override
    public String toString() {
        return task.toString();
    }

    /** Returns the scheduler that Spring was given, which may only pass each task on to another. */
    TaskScheduler scheduler() {
        return scheduler.get();
    }

    boolean isFixedDelay() {
        return interval.isFromEnd();
    }

    /** Returns the cooldown of a run that goes on until the JVM has exited. One TTL covers the other shutdown hooks. */
    Duration cooldownAtExit(Duration elapsed) {
        return longer(cooldownIfStopped(elapsed), ttl());
    }

    private Object work(JobRun run, JobShutdown.Tick tick) throws Exception {
        tick.begin(run);
        boolean hasReturned = false;
        try {
            task.run(run);
            hasReturned = true;
            return null;
        } finally {
            SpringJobs.setCooldownIfStopped(run, cooldownIfStopped(tick.elapsed()));
            if (interval.isFromEnd() && (hasReturned || task.method().holdsAfterFailure())) {
                Duration leftOfAtLeast = task.method().atLeast().minus(tick.elapsed());
                run.lease().releaseWithCooldown(longer(interval.length(), leftOfAtLeast));
            }
        }
    }

    /** The work of a stopped run is still due, so only {@code atLeast} delays the next. */
    private Duration cooldownIfStopped(Duration elapsed) {
        Duration atLeast = task.method().holdsAfterFailure() ? task.method().atLeast() : Duration.ZERO;
        return longer(atLeast.minus(elapsed), Duration.ZERO);
    }

    private void tryAgainAfter(JobResult.Skipped<?> skip) {
        if (skip.reason() == JobResult.Reason.HELD) {
            watch();
        } else if (skip.reason() == JobResult.Reason.COOLDOWN) {
            // Without the margin, runs that follow each other this way would exceed the rate.
            skip.remaining().ifPresent(left -> extraTick.plan(left.plus(longer(interval.margin(), ROUNDING)), this));
        }
    }

    /** The run in progress leaves no cooldown if it is stopped, as in a rolling deployment. */
    private void watch() {
        extraTick.plan(ttl().dividedBy(READS_PER_TTL), this::runOnceFree);
    }

    /** A read is not recorded as a skip. */
    private void runOnceFree() {
        if (hasEnded()) {
            return;
        }
        boolean isHeld;
        try {
            isHeld = !advisor.client().inspect(task.method().name()).holders().isEmpty();
        } catch (StoreException outage) {
            LOG.debug(task.method().title() + " cannot read its lock", outage);
            // Each try may occupy the scheduler's thread for a whole timeout.
            extraTick.plan(ttl(), this::runOnceFree);
            return;
        }
        if (isHeld) {
            watch();
        } else {
            run();
        }
    }

    /** Spring cancels only its own ticks. */
    private boolean hasEnded() {
        return task.isCancelled() || !isActive.getAsBoolean();
    }

    private Duration ttl() {
        return task.method().ttl(advisor.properties());
    }

    private static Duration longer(Duration first, Duration second) {
        return first.compareTo(second) >= 0 ? first : second;
    }
}
