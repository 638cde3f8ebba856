package io.leasehold;

import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.util.Optional;
import java.util.function.BooleanSupplier;

/** One run of a {@link Job}, as its work receives it. Any thread may use it. */
public final class JobRun {
    private final Lease lease;
    private final int attempt;
    private final Optional<Instant> periodStart;
    private final Optional<LocalDate> periodDate;
    private final RunStop stop = new RunStop();

    /** Reads a grant, and fails if it has already ended. */
    JobRun(Reply reply) {
        lease = Lease.receive(reply);
        attempt = (int) Math.min(reply.number(), Integer.MAX_VALUE);
        periodStart = Optional.ofNullable(reply.duration()).map(Instant.EPOCH::plus);
        periodDate = reply.list(Reply::text).stream().findFirst().map(LocalDate::parse);
    }

    /** Reads the grant of a run that ends when its work returns, whatever that does with the lease. */
    static JobRun around(Reply reply) {
        JobRun run = new JobRun(reply);
        run.lease.deferRelease();
        return run;
    }

    /** Reads whether a job has begun. The warnings of a skip are logged before the caller can exit. */
    static boolean hasBegun(Reply reply) {
        boolean begun = reply.flag();
        if (!begun) {
            Logs.flush();
        }
        return begun;
    }

    /** {@return the lease that prevents concurrent runs} Closing or releasing it takes effect when the run ends. */
    public Lease lease() {
        return lease;
    }

    /**
     * Returns the number of this run among the attempts at its period or key, on all hosts.
     *
     * @return a number from 1; it is always 1 for a job without {@link Job#standby} or {@link Job#retries}
     */
    public int attempt() {
        return attempt;
    }

    /**
     * Returns when the run's period began. Name the work by it, because a takeover or a retry may start after the
     * period has ended.
     *
     * @return the time, or nothing for a job without a period
     */
    public Optional<Instant> periodStart() {
        return periodStart;
    }

    /**
     * Returns the date on which the run's period began, in the job's time zone.
     *
     * @return the date, or nothing for a job without a period
     */
    public Optional<LocalDate> periodDate() {
        return periodDate;
    }

    /**
     * Checks the lease, as {@link Lease#check()} does. Call it before each write.
     *
     * @return the fencing token
     * @throws LeaseLostException if the lease is lost, or the job's time limit has passed
     */
    public long check() {
        return lease.check();
    }

    /**
     * Sets what is recorded if the work throws, instead of the exception's class. Anyone who can read the store can
     * read it.
     *
     * @param reason text of which the first line is kept, up to 200 bytes
     */
    public void setFailureReason(String reason) {
        Request request = new Request().text(Request.wellFormed(Arguments.required(reason, "reason")));
        Native.invoke(Native::setFailureReason, lease.handle(), request);
    }

    RunStop stop() {
        return stop;
    }

    /**
     * Finishes the run, as a success if {@code failure} is {@code null}. {@code thrown} is the work's exception, if it
     * had one. A cooldown replaces the job's own.
     */
    void end(String failure, Throwable thrown, Duration cooldown) {
        end(failure, Stops.mayBeLoss(thrown) ? Cause.LOSS : Cause.WORK, cooldown, () -> false);
    }

    /**
     * Finishes a run whose work has returned, as a success unless that had no effect. In an outage, its marker is tried
     * for the whole standby time. An interrupt, a cancellation or the JVM's exit shortens that to one TTL.
     */
    void finish(BooleanSupplier isCancelled) {
        String undone = stop.undoneReason();
        if (undone != null) {
            Logs.warn("the job " + lease.name() + " is not marked as done, because " + undone);
        }
        end(undone, Cause.WORK, null, isCancelled);
    }

    /** What has ended the work. */
    private enum Cause { WORK, STOP, LOSS }

    private void end(String failure, Cause cause, Duration cooldown, BooleanSupplier isCancelled) {
        Request request = new Request().text(failure == null ? null : Request.wellFormed(failure))
                .duration(cooldown == null ? lease.deferredCooldown() : cooldown)
                .flag(cause == Cause.STOP).flag(cause == Cause.LOSS);
        try {
            Call finish = lease.handOff(Native::endJob, request);
            lease.awaitEnd(() -> finish.awaitOrHurry(() -> isCancelled.getAsBoolean() || Stops.isJvmExiting(),
                    () -> Native.invoke(Native::hurryJobEnd, lease.handle())));
        } finally {
            Logs.flush();
        }
    }

    /**
     * Finishes a run whose work threw. An error in doing so is added to that exception. If the work was told to stop, a
     * standby takes over without using a retry.
     */
    void fail(Throwable failure, boolean isStopped) {
        String reason = failure.getClass().getName();
        try {
            if (isStopped) {
                end(reason, Cause.STOP, stop.cooldown(), () -> true);
            } else {
                end(reason, Stops.mayBeLoss(failure) ? Cause.LOSS : Cause.WORK, null, () -> false);
            }
        } catch (LeaseholdException error) {
            failure.addSuppressed(error);
        }
    }
}
