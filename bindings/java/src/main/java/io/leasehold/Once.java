package io.leasehold;

import java.time.Duration;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.Objects;

/** A job that succeeds once, or once per period. It is immutable, and shares its markers with {@code leasehold run}. */
public final class Once {
    private final long client;
    private final String name;
    private final String period;
    private final Options options;

    /** {@code null} stands for the engine's default. */
    private record Options(String zone, Duration remember, Duration ttl, Duration maxWait) {
    }

    /**
     * The work of a job.
     *
     * @param <T> the type of its result
     * @param <E> the type of its checked exception
     */
    @FunctionalInterface
    public interface Job<T, E extends Exception> {
        /**
         * Does the work.
         *
         * @param lease the job's lease, which the job must not release
         * @return any value
         * @throws E if the job failed
         */
        T run(Lease lease) throws E;
    }

    Once(long client, String name, String period) {
        this(client, Objects.requireNonNull(name, "name"), period, new Options(null, null, null, null));
    }

    private Once(long client, String name, String period, Options options) {
        this.client = client;
        this.name = name;
        this.period = period;
        this.options = options;
    }

    /**
     * Sets the zone in which periods begin. The default is UTC, or the host's zone for a five-field cron expression.
     *
     * @param zone a region such as {@code Europe/Berlin}, or an offset of whole hours
     * @return a copy with this option
     */
    public Once zone(ZoneId zone) {
        return with(new Options(ianaName(zone), options.remember(), options.ttl(), options.maxWait()));
    }

    /**
     * Sets how long a success is remembered. The default is two periods, or 30 days without a period.
     *
     * @param time the marker's lifetime
     * @return a copy with this option
     */
    public Once remember(Duration time) {
        return with(new Options(options.zone(), Request.checked(time), options.ttl(), options.maxWait()));
    }

    /**
     * Sets how long the job's lock outlives a holder that dies. The default is 30 s.
     *
     * @param time the TTL
     * @return a copy with this option
     */
    public Once ttl(Duration time) {
        return with(new Options(options.zone(), options.remember(), Request.checked(time), options.maxWait()));
    }

    /**
     * Waits for a run in progress, and takes over if that fails. The default is not to wait.
     *
     * @param time the longest wait
     * @return a copy with this option
     */
    public Once waitFor(Duration time) {
        return with(new Options(options.zone(), options.remember(), options.ttl(), Request.checked(time)));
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
        Objects.requireNonNull(job, "job");
        Reply reply = new Call(Native::beginOnce, client, request()).await();
        return switch (reply.text()) {
            case "run" -> new OnceResult.Ran<>(runUnder(Lease.receive(reply), job));
            case "done" -> new OnceResult.AlreadyDone<>(reply.text(), reply.duration());
            default -> new OnceResult.InProgress<>(Holder.readOptional(reply));
        };
    }

    /**
     * Removes the marker, so that the job runs again.
     *
     * @return whether there was one
     */
    public boolean forget() {
        return new Call(Native::forgetOnce, client, request()).awaitUninterruptibly().flag();
    }

    private static String ianaName(ZoneId zone) {
        if (ZoneId.getAvailableZoneIds().contains(zone.getId()) || !(zone.normalized() instanceof ZoneOffset offset)) {
            return zone.getId();
        }
        Duration ahead = Duration.ofSeconds(offset.getTotalSeconds());
        if (!ahead.equals(Duration.ofHours(ahead.toHours()))) {
            throw new IllegalArgumentException("use a region such as Asia/Kolkata instead of the offset " + offset);
        }
        // These names have the opposite sign.
        return ahead.isZero() ? "UTC" : "Etc/GMT" + (ahead.isNegative() ? "+" : "") + -ahead.toHours();
    }

    private static <T, E extends Exception> T runUnder(Lease lease, Job<T, E> job) throws E {
        T value;
        try {
            value = job.run(lease);
        } catch (Throwable failure) {
            try {
                end(lease, false);
            } catch (LeaseholdException error) {
                failure.addSuppressed(error);
            }
            throw failure;
        }
        end(lease, true);
        return value;
    }

    private static void end(Lease lease, boolean succeeded) {
        new Call(Native::endOnce, lease.handle(), new Request().flag(succeeded)).awaitUninterruptibly();
    }

    private Once with(Options changed) {
        return new Once(client, name, period, changed);
    }

    private Request request() {
        Request request = new Request().text(name).text(period).text(options.zone());
        return request.duration(options.remember()).duration(options.ttl()).duration(options.maxWait());
    }
}
