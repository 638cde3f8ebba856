package io.leasehold;

import java.nio.charset.StandardCharsets;
import java.time.Duration;

/** One run of a {@link Job}, as its work receives it. Any thread may use it. */
public final class JobRun {
    private final Lease lease;

    /** Reads a grant, and fails if it has already ended. */
    JobRun(Reply reply) {
        lease = Lease.receive(reply);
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
        Request request = new Request().text(wellFormed(Arguments.required(reason, "reason")));
        Native.invoke(Native::setFailureReason, lease.handle(), request);
    }

    /** Finishes the run, as a success if {@code failure} is {@code null}. A cooldown replaces the job's own. */
    void end(String failure, Duration cooldown) {
        if (failure == null) {
            ReleaseObservers.tell(lease, true);
        }
        Request request = new Request().text(failure == null ? null : wellFormed(failure))
                .duration(cooldown == null ? lease.deferredCooldown() : cooldown);
        try {
            lease.handOff(Native::endJob, request).awaitUninterruptibly();
        } finally {
            Logs.flush();
        }
    }

    /** Finishes a run whose work threw. An error in doing so is added to that exception. */
    void fail(Throwable failure) {
        try {
            end(failure.getClass().getName(), null);
        } catch (LeaseholdException error) {
            failure.addSuppressed(error);
        }
    }

    /** Replaces halves of surrogate pairs, so that the report of a failure cannot cause another. */
    private static String wellFormed(String text) {
        return new String(text.getBytes(StandardCharsets.UTF_8), StandardCharsets.UTF_8);
    }
}
