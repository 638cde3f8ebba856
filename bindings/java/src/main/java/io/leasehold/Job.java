package io.leasehold;

import io.leasehold.JobSpec.Option;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.time.ZoneId;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Executor;
import java.util.concurrent.RejectedExecutionException;
import java.util.function.BooleanSupplier;
import javax.sql.DataSource;

/**
 * The same job as {@code leasehold run NAME}: it obeys pauses, and each run is recorded. It is immutable. Its options
 * override the {@code [[lock]]} rules of the configuration, and are checked when it runs.
 */
public final class Job {
    private final JobSpec spec;

    /**
     * The work of a job.
     *
     * @param <T> the type of its result
     * @param <E> the type of its checked exception
     */
    @FunctionalInterface
    public interface Work<T, E extends Exception> {
        /**
         * Does the work.
         *
         * @param run this run
         * @return any value but a stream or a publisher; if it is a future, the run lasts until that is done
         * @throws E if the job failed
         * @throws InterruptedException if the job was told to stop
         */
        T run(JobRun run) throws E, InterruptedException;
    }

    /** What a failed run leaves behind. */
    public enum OnFail {
        /** Its cooldown and its start marker. */
        HOLD,
        /** Neither, so that another run can try at once. */
        RELEASE
    }

    /** When a job is marked as done. */
    public enum After {
        /** After it has succeeded. */
        SUCCESS,
        /** Before it starts. It then never starts twice, but may never finish. */
        START
    }

    Job(JobSpec spec) {
        this.spec = spec;
    }

    /**
     * Skips the job once it has succeeded in the current period, on any host.
     *
     * @param period {@code hourly}, {@code daily}, {@code weekly}, {@code monthly}, a duration, or a cron
     *     expression of five fields, or six with seconds first
     * @return a copy with this option
     */
    public Job period(String period) {
        return new Job(spec.with(Option.PERIOD, period));
    }

    /**
     * Skips the job once it has succeeded for a key. A job cannot have both a period and a key.
     *
     * @param key such as the version of a migration
     * @return a copy with this option
     */
    public Job key(String key) {
        return new Job(spec.with(Option.KEY, key));
    }

    /**
     * Sets the zone in which periods begin. The default is UTC. For a cron expression, it is the zone in which the job
     * is listed, or else the host's.
     *
     * <p>Periods ignore the JVM's default zone, because programs in other languages must agree on them. A warning is
     * logged if {@code -Duser.timezone} would have given a different period.
     *
     * @param zone a region such as {@code Europe/Berlin}, or an offset
     * @return a copy with this option
     */
    public Job zone(ZoneId zone) {
        return new Job(spec.in(zone));
    }

    /**
     * Counts a run that starts shortly before a period for that period. The default is zero.
     *
     * @param early how early the scheduler may fire
     * @return a copy with this option
     */
    public Job tolerance(Duration early) {
        return new Job(spec.with(Option.TOLERANCE, early));
    }

    /**
     * Waits for a run in progress elsewhere. The default is not to wait.
     *
     * @param time the longest wait
     * @return a copy with this option
     */
    public Job waitFor(Duration time) {
        return new Job(spec.with(Option.WAIT, time));
    }

    /**
     * Stays if the job cannot start, and takes over if the run in progress is stopped, dies or fails with a retry left.
     * It also waits out a cooldown and a store that is down. The job needs a period or a key.
     *
     * <p>A job that is taken over starts from the beginning. A call that finds the lock free always starts the job,
     * whatever attempts came before it, because it may be the retry of a task queue.
     *
     * <p>{@link #run} blocks its thread while it stands by, so use {@link #runAsync(Work)} on a scheduler's thread.
     * With a standby or retries, a call ends as follows:
     * <ul>
     *   <li>If the work throws an {@link Exception}, passes {@link #atMost} or loses its lease while an attempt is
     *       left, the call logs that and stands by.
     *   <li>An {@link Error} is thrown at once, and only a standby elsewhere retries the run.
     *   <li>So is an exception after an interrupt or a cancellation by other code, or while the JVM exits. A standby
     *       then takes over without using a retry.
     *   <li>A call that gives up is skipped with the reason {@link JobResult.Reason#GAVE_UP}, and its note says why.
     *   <li>If the work succeeds while the store is down, the call tries to write the marker for the standby time, and
     *       then throws {@link StoreException}. An interrupt, a cancellation or any shutdown shortens that to one TTL.
     *   <li>If the client is closed during the standby, the call throws {@link ConfigException}, or the exception of
     *       its own failed attempt.
     * </ul>
     *
     * @param time the longest stay
     * @return a copy with this option
     */
    public Job standby(Duration time) {
        return new Job(spec.with(Option.STANDBY, time));
    }

    /**
     * Starts the job again after a failure. The job needs a period or a key. The default is zero.
     *
     * @param count the most retries per period or key, on all hosts together
     * @return a copy with this option
     */
    public Job retries(int count) {
        return new Job(spec.with(Option.RETRIES, count));
    }

    /**
     * Sets the delay before the first retry. It doubles with each further one. The default is one minute.
     *
     * @param delay the time from the failure
     * @return a copy with this option
     */
    public Job retryDelay(Duration delay) {
        return new Job(spec.with(Option.RETRY_DELAY, delay));
    }

    /**
     * Keeps other runs out even if the job ends early. The default is zero.
     *
     * @param time the time from the start
     * @return a copy with this option
     */
    public Job atLeast(Duration time) {
        return new Job(spec.with(Option.AT_LEAST, time));
    }

    /**
     * Ends the lease after a time, which interrupts the work. The default is no limit.
     *
     * @param limit the time from the start
     * @return a copy with this option
     */
    public Job atMost(Duration limit) {
        return new Job(spec.with(Option.AT_MOST, limit));
    }

    /**
     * Sets when a warning, {@code leasehold jobs} and the metrics report the job as overdue.
     *
     * @param limit the longest time without a success
     * @return a copy with this option
     */
    public Job overdue(Duration limit) {
        return new Job(spec.with(Option.OVERDUE, limit));
    }

    /**
     * Sets whether a failed run keeps its cooldown and its start marker.
     *
     * @param choice the default is {@link OnFail#HOLD}
     * @return a copy with this option
     */
    public Job onFail(OnFail choice) {
        return new Job(spec.with(Option.ON_FAIL, choice));
    }

    /**
     * Sets when the job is marked as done.
     *
     * @param choice the default is {@link After#SUCCESS}
     * @return a copy with this option
     */
    public Job after(After choice) {
        return new Job(spec.with(Option.AFTER, choice));
    }

    /**
     * Sets how long the job stays marked as done. The default is two periods, or ten years for a key. The row of a key
     * {@linkplain #in in a database} is kept forever by default.
     *
     * @param time the marker's lifetime
     * @return a copy with this option
     */
    public Job remember(Duration time) {
        return new Job(spec.with(Option.REMEMBER, time));
    }

    /**
     * Sets how long the job's lock outlives a holder that dies. The default is 30 s.
     *
     * @param time the TTL
     * @return a copy with this option
     */
    public Job ttl(Duration time) {
        return new Job(spec.with(Option.TTL, time));
    }

    /**
     * Sets text that other clients can read during a run.
     *
     * @param note up to 1,000 bytes
     * @return a copy with this option
     */
    public Job note(String note) {
        return new Job(spec.with(Option.NOTE, note));
    }

    /**
     * Lets a {@linkplain #schedule schedule} run its latest firing if all hosts have missed that. Without this, only a
     * firing that is under a minute late runs.
     *
     * @param limit how late a firing may be
     * @return a copy with this option
     */
    public Job catchUp(Duration limit) {
        return new Job(spec.with(Option.CATCH_UP, limit));
    }

    /**
     * Sets how long a run may go on when its {@linkplain #schedule schedule} is closed or the JVM exits. It is then
     * interrupted, and another host takes over, even if the work catches that and returns. The default is 5 s.
     *
     * @param time the time from the stop
     * @return a copy with this option
     */
    public Job stopGrace(Duration time) {
        return new Job(spec.with(Option.STOP_GRACE, time));
    }

    /**
     * Says that the work is unrelated to the database transaction around it, because its effect is outside the
     * database. The job stays done if that transaction rolls back. Without this option or {@link #in}, a job inside an
     * open transaction throws {@link ConfigException} before its work.
     *
     * @return a copy with this option
     */
    public Job withoutDb() {
        return new Job(spec.with(Option.WITHOUT_DB, true));
    }

    /**
     * Accepts the key and the period although they look wrong, as the key {@code "import:null"} does.
     *
     * @return a copy with this option
     */
    public Job verbatim() {
        return new Job(spec.with(Option.VERBATIM, true));
    }

    /**
     * Does the work in a transaction that also records it as done. Set the other options first.
     *
     * @param dataSource lends one connection to PostgreSQL, MySQL, MariaDB or SQLite, once the lease is held
     * @return the job in that database, which needs the tables of {@link DoneTable} and {@link Fence}
     */
    public DatabaseJob in(DataSource dataSource) {
        Arguments.refuseWithoutDb(spec.has(Option.WITHOUT_DB));
        Lookup.Reader rows = new Lookup.FromSource(Arguments.required(dataSource, "dataSource"), spec.name());
        return new DatabaseJob(new Job(spec.withRows(rows)), dataSource, null);
    }

    /**
     * Starts to run the job at the beginning of each {@linkplain #period period}, and returns after a check of the
     * login. Start the same schedule on every host: one does the work, and the others stand by until the next firing.
     *
     * <p>The work runs on a daemon thread, and ends as it does under {@link #run}. Its exceptions are logged, and the
     * schedule goes on. It does one run at a time, and occupies no thread while it waits.
     *
     * @param work the work
     * @return the schedule, which lasts until it is stopped, the client is closed or the JVM exits
     * @throws ConfigException if the job has no period or an invalid option, or the client is closed
     * @throws StoreException if the store refuses the client; an outage only delays the call by the client's timeout
     */
    public Schedule schedule(Work<?, ? extends Exception> work) {
        return Schedule.start(spec, Arguments.required(work, "work"), failure -> false);
    }

    /**
     * Does the work on this thread, unless the job is running elsewhere, in cooldown, paused or done. If the lease is
     * lost or {@link #atMost} passes, the thread is interrupted, and that interrupt is cleared before this returns.
     *
     * <p>With {@link #standby} or {@link #retries}, an exception or a loss may be followed by another attempt. The call
     * then ends as its last attempt did, or is skipped as done if another caller has succeeded. It makes no further
     * attempt after an {@link Error}, or an interrupt by other code.
     *
     * <p>Work that finishes despite an interrupt should clear it with {@link Thread#interrupted()}. If the work returns
     * a future, the run lasts until that is done. The future is cancelled only if the lease is lost, which does not
     * stop the code behind a {@link CompletableFuture}. Work that closes its lease still keeps the lock until the run
     * ends.
     *
     * <p>Outside a schedule, a run that is in progress when the JVM exits writes no record, even after
     * {@code System.exit(0)}. The job is not marked as done, and its lock is free 3 s after the exit.
     *
     * @param <T> the type of the job's result
     * @param <E> the type of its checked exception
     * @param work the work
     * @return what happened
     * @throws E what the work threw; the run is recorded as failed, and the job is not marked as done
     * @throws InterruptedException if other code interrupts the thread before an attempt starts, or the work throws it,
     *     or returns while the thread is still interrupted; in the last two cases the run is recorded as failed
     * @throws IllegalArgumentException if the work returned a stream or a publisher, which would run without the lock
     * @throws CompletionException if the work returned a future that failed
     * @throws LeaseLostException if the lease was lost or {@link #atMost} passed; the job is not marked as done
     * @throws StoreException before the work, or after work that succeeded if the marker could not be written within
     *     the lease's TTL, or within the {@link #standby} time unless the thread is interrupted; the job may then run
     *     again
     */
    public <T, E extends Exception> JobResult<T> run(Work<T, E> work) throws E, InterruptedException {
        Arguments.required(work, "work");
        return runHere(work, () -> false);
    }

    /**
     * Like {@link #run}, on a daemon thread. Cancelling the future, or ending it with {@code orTimeout},
     * interrupts that thread. The lock is held until the work has stopped. Only a standby that follows a failed
     * attempt of this call occupies a thread.
     *
     * @param <T> the type of the job's result
     * @param work the work
     * @return a future of what {@link #run} returns or throws
     */
    public <T> CompletableFuture<JobResult<T>> runAsync(Work<T, ? extends Exception> work) {
        Arguments.required(work, "work");
        CompletableFuture<JobResult<T>> future = new CompletableFuture<>();
        return Runner.async(future, spec::begin, reply -> runIfBegun(reply, work, future::isDone));
    }

    /**
     * Like {@link #runAsync(Work)}, on an executor, whose thread also waits and stands by. This thread submits the
     * task, so an executor that copies context, such as the MDC, gets the caller's.
     *
     * @param <T> the type of the job's result
     * @param work the work
     * @param executor runs the wait and the work
     * @return a future of what {@link #run} returns or throws
     * @throws RejectedExecutionException if the executor refuses the task; no run begins
     */
    public <T> CompletableFuture<JobResult<T>> runAsync(Work<T, ? extends Exception> work, Executor executor) {
        Arguments.required(work, "work");
        CompletableFuture<JobResult<T>> future = new CompletableFuture<>();
        return Runner.submit(future, executor, () -> runHere(work, future::isDone));
    }

    /**
     * Removes the marker of the current period or key, so that the job runs again.
     *
     * @return whether there was one
     */
    public boolean forget() {
        return spec.forget();
    }

    JobSpec spec() {
        return spec;
    }

    private <T, E extends Exception> JobResult<T> runHere(Work<T, E> work, BooleanSupplier isCancelled)
            throws E, InterruptedException {
        if (!spec.has(Option.DB) && !spec.has(Option.WITHOUT_DB)) {
            Keeper.refuseUnrecordedWork(spec.name(), Keeper.UNRECORDED_ADVICE);
        }
        return runIfBegun(spec.begin().await(), work, isCancelled);
    }

    private <T, E extends Exception> JobResult<T> runIfBegun(Reply first, Work<T, E> work, BooleanSupplier isCancelled)
            throws E, InterruptedException {
        Reply reply = spec.settle(first);
        while (JobRun.hasBegun(reply)) {
            JobRun run = JobRun.around(reply);
            try {
                return new JobResult.Ran<>(runUnder(run, work, isCancelled));
            } catch (Throwable failure) {
                Optional<Reply> next = standByAfter(run, failure);
                if (next.isEmpty()) {
                    throw failure;
                }
                reply = next.get();
            }
        }
        return new JobResult.Skipped<>(reply);
    }

    /** Waits for the next attempt, or for another caller's success. Returns nothing if the failure stands. */
    private Optional<Reply> standByAfter(JobRun run, Throwable failure) throws InterruptedException {
        Optional<Call> standby = spec.beginAfter(run);
        if (standby.isEmpty() || failure instanceof Error) {
            standby.ifPresent(Call::end);
            return Optional.empty();
        }
        // The caller never sees this exception if a later attempt is made.
        String message = "attempt " + run.attempt() + " of " + spec.name() + " has failed; standing by for the next";
        Threads.contain(() -> Logs.LOGGER.log(Level.WARNING, message, failure));
        try {
            Reply reply = spec.settle(standby.get().await());
            if (reply.flag()) {
                return Optional.of(reply);
            }
            Logs.flush();
            return Optional.empty();
        } catch (InterruptedException interrupt) {
            interrupt.addSuppressed(failure);
            throw interrupt;
        }
    }

    /** Does the work of a run that has begun, and finishes it. */
    static <T, E extends Exception> T runUnder(JobRun run, Work<T, E> work, BooleanSupplier isCancelled)
            throws E, InterruptedException {
        Interrupter interrupter = Interrupter.watch(run.lease());
        T value;
        boolean wasInterrupted;
        try {
            value = run.stop().perform(work, run);
            wasInterrupted = Runner.complete(value, run.lease());
            if (FailedResult.isFailure(value)) {
                run.stop().setUndoneReason(FailedResult.REASON);
            }
            // Work that returns because of an interrupt has probably stopped halfway.
            if (interrupter.stop() == null && !run.stop().isCommitted()
                    && (Thread.interrupted() || run.stop().hasInterrupted())) {
                throw new InterruptedException("the job returned after its thread was interrupted");
            }
        } catch (Throwable failure) {
            LeaseLostException loss = interrupter.stop();
            boolean isWrapped = failure instanceof CompletionException && failure.getCause() != null;
            // The interrupt for a loss has been taken back, but may have caused the exception.
            boolean isInterrupted =
                    Thread.currentThread().isInterrupted() || loss == null && Stops.isInterrupt(failure);
            boolean isStopped = isInterrupted || run.stop().hasInterrupted() || isCancelled.getAsBoolean()
                    || Stops.isJvmExiting();
            run.fail(isWrapped ? failure.getCause() : failure, isStopped);
            if (loss != null && !(failure instanceof Error)) {
                loss.addSuppressed(failure);
                throw run.lease().explain(loss);
            }
            throw failure;
        }
        Runner.restoreInterrupt(wasInterrupted);
        if (!run.stop().isEndDeferred()) {
            run.finish(isCancelled);
        }
        return value;
    }
}
