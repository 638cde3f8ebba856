package io.leasehold;

import io.leasehold.JobSpec.Option;
import java.time.Duration;
import java.util.Optional;

/** A run as the ShedLock provider begins and ends it. This is public only for that package, and may change. */
public final class ShedLockRun {
    private final JobRun run;

    private ShedLockRun(JobRun run) {
        this.run = run;
    }

    /**
     * Begins a run, without waiting for a holder.
     *
     * @param client the store's client
     * @param name the lock's name
     * @param ttl the lease's TTL
     * @param atLeast how long after the grant a crashed run keeps others out
     * @param respectPauses whether a pause skips the run; if it is empty, the configuration decides
     * @return the run, or nothing if it is skipped
     */
    public static Optional<ShedLockRun> begin(
            Leasehold client, String name, Duration ttl, Duration atLeast, Optional<Boolean> respectPauses) {
        JobSpec spec = client.spec(name).with(Option.SHEDLOCK, true);
        JobSpec timed = spec.with(Option.TTL, ttl).with(Option.LOCK_AT_LEAST, atLeast);
        Reply reply = respectPauses.map(respect -> timed.with(Option.RESPECT_PAUSES, respect)).orElse(timed)
                .begin().awaitUninterruptibly();
        return JobRun.hasBegun(reply) ? Optional.of(new ShedLockRun(new JobRun(reply))) : Optional.empty();
    }

    /**
     * Asks whether ShedLock's table works only with JVMs in UTC.
     *
     * @param client a client with {@code layout=shedlock}
     * @return the answer, or nothing if the store does not tell
     */
    public static Optional<Boolean> tableNeedsUtc(Leasehold client) {
        return client.shedLockNeedsUtc();
    }

    /**
     * Reads the option {@code prefix} of a client's URL.
     *
     * @param client the store's client
     * @return the option, or nothing if the URL leaves it to the default
     */
    public static Optional<String> keyPrefix(Leasehold client) {
        return client.urlPrefix();
    }

    /** {@return the provider's logger} */
    public static System.Logger logger() {
        return new ExitSafeLogger("io.leasehold.shedlock");
    }

    /**
     * Renews the lease now.
     *
     * @throws LeaseLostException if the store no longer has it
     */
    public void renew() {
        run.lease().renew();
    }

    /** {@return the run's lease} */
    public Lease lease() {
        return run.lease();
    }

    /**
     * Releases the lease and records the run.
     *
     * @param failure why it failed, or {@code null} for a success
     * @param cooldown the time from now for which other runs are kept out
     */
    public void end(String failure, Duration cooldown) {
        run.end(failure, null, cooldown);
    }

    /**
     * Like {@link #end}, for a task that has thrown.
     *
     * @param thrown its exception
     * @param reason what to record instead of the exception's class, or {@code null}
     * @param cooldown the time from now for which other runs are kept out
     */
    public void fail(Throwable thrown, String reason, Duration cooldown) {
        run.end(reason == null ? thrown.getClass().getName() : reason, thrown, cooldown);
    }
}
