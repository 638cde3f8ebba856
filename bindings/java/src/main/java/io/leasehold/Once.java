package io.leasehold;

import io.leasehold.JobSpec.Option;
import java.time.Duration;
import java.time.ZoneId;
import java.util.Map;

/**
 * Older API: use {@link Leasehold#idempotent} or {@link Leasehold#job} instead.
 *
 * <p>A job that succeeds once, or once per period. It is immutable, and shares its markers with {@code leasehold run}.
 */
public final class Once {
    private final JobSpec spec;

    /**
     * Older API: use {@link Leasehold#idempotent} or {@link Leasehold#job} instead.
     *
     * <p>The work of a job.
     *
     * @param <T> the type of its result
     * @param <E> the type of its checked exception
     */
    @FunctionalInterface
    public interface Job<T, E extends Exception> {
        /**
         * Does the work.
         *
         * @param lease the job's lease; closing or releasing it takes effect when the job ends
         * @return any value
         * @throws E if the job failed
         */
        T run(Lease lease) throws E;
    }

    Once(JobSpec spec) {
        this.spec = spec;
    }

    /**
     * Sets the zone in which periods begin. The default is UTC, or the host's zone for a cron expression.
     *
     * @param zone a region such as {@code Europe/Berlin}, or an offset
     * @return a copy with this option
     */
    public Once zone(ZoneId zone) {
        return new Once(spec.in(zone));
    }

    /**
     * Sets how long a success is remembered. The default is two periods, or 30 days without a period.
     *
     * @param time the marker's lifetime
     * @return a copy with this option
     */
    public Once remember(Duration time) {
        return new Once(spec.with(Option.REMEMBER, time));
    }

    /**
     * Sets how long the job's lock outlives a holder that dies. The default is 30 s.
     *
     * @param time the TTL
     * @return a copy with this option
     */
    public Once ttl(Duration time) {
        return new Once(spec.with(Option.TTL, time));
    }

    /**
     * Waits for a run in progress, and takes over if that fails. The default is not to wait.
     *
     * @param time the longest wait
     * @return a copy with this option
     */
    public Once waitFor(Duration time) {
        return new Once(spec.with(Option.WAIT, time));
    }

    /**
     * Sets whether {@code leasehold pause} stops the job, which then returns {@link OnceResult.InProgress}. The default
     * is the configuration key {@code respect_pauses} for a job with a period, and otherwise {@code false}.
     *
     * @param respect whether to obey pauses
     * @return a copy with this option
     */
    public Once respectPauses(boolean respect) {
        return new Once(spec.with(Option.RESPECT_PAUSES, respect));
    }

    /**
     * Runs the job on this thread, unless it is done or running elsewhere. A job that throws is not marked as done, so
     * the next caller runs it.
     *
     * @param <T> the type of the job's result
     * @param <E> the type of its checked exception
     * @param job the work
     * @return what happened
     * @throws E what the job threw
     * @throws InterruptedException if the thread is interrupted before the job starts
     * @throws LeaseLostException if the lease was lost before or during the job, which is then not marked as done
     * @throws StoreException before the job, or after a job that succeeded if its marker could not be written within
     *     the lease's TTL; the job may then run again
     */
    public <T, E extends Exception> OnceResult<T> run(Job<T, E> job) throws E, InterruptedException {
        Arguments.required(job, "job");
        Reply reply = spec.begin().await();
        if (JobRun.hasBegun(reply)) {
            return new OnceResult.Ran<>(runUnder(JobRun.around(reply), job));
        }
        JobResult.Skipped<T> skip = new JobResult.Skipped<>(reply);
        return skip.reason() == JobResult.Reason.DONE
                ? new OnceResult.AlreadyDone<>(skip.by().orElseThrow(), skip.age().orElseThrow())
                : new OnceResult.InProgress<>(skip.holder());
    }

    /**
     * Removes the marker, so that the job runs again.
     *
     * @return whether there was one
     */
    public boolean forget() {
        return spec.forget();
    }

    private static <T, E extends Exception> T runUnder(JobRun run, Job<T, E> job) throws E {
        T value;
        Runnable leave = () -> { };
        try {
            leave = PlainWork.begin(run.lease());
            value = job.run(run.lease());
        } catch (Throwable failure) {
            run.fail(failure, false);
            throw failure;
        } finally {
            leave.run();
        }
        run.end(FailedResult.isFailure(value) ? FailedResult.REASON : null, null);
        if (Runner.isUnfinished(value)) {
            Mistakes.after("unfinished-result", Map.of("name", run.lease().name(), "type", value.getClass().getName(),
                    "advice", "finish the work in the job, or use client.job(name), which waits for a future"));
        }
        return value;
    }
}
