package io.leasehold.shedlock;

import io.leasehold.Lease;
import io.leasehold.Leasehold;
import io.leasehold.LeaseholdException;
import io.leasehold.ShedLockRun;
import java.time.Duration;
import java.time.ZoneId;
import java.util.Objects;
import java.util.Optional;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;

/**
 * Keeps ShedLock's locks in a Leasehold store.
 *
 * <pre>{@code
 * Leasehold client = Leasehold.connect("redis://redis-1:6379?prefix=job-lock:default:");
 * LockProvider provider = new LeaseholdLockProvider(client);
 * }</pre>
 *
 * <p>A lock is a lease that is renewed until {@code unlock} or {@code lockAtMostFor}. After a crash it is free once its
 * TTL and {@code lockAtLeastFor} have passed. The provider is thread-safe, and does not close its client. So make
 * the client a bean too if a Spring context restarts within one JVM.
 *
 * <p>Each run is recorded. It counts as a success unless its lock was lost, or {@link FailureRecordingPostProcessor},
 * {@link FailureRecordingExecutor} or {@link #recordFailure} reports a failure. The first two also notice a returned
 * {@code CompletableFuture} that has already failed. A lost lock, and a run that outlasts {@code lockAtMostFor}, are
 * always recorded.
 *
 * <p>{@code lockAtMostFor} and {@code lockAtLeastFor} count from the configuration's {@code createdAt}, or from the
 * grant if {@code lockAtMostFor} is already over by then. {@code extend} and {@code LockExtender} replace both times,
 * counted from now, and either may go up or down. The token stays the same. A crash after {@code extend} leaves the
 * first {@code lockAtLeastFor}.
 *
 * <p>If the lock is lost or broken, or {@code lockAtMostFor} passes, the logger {@code io.leasehold.shedlock} gets a
 * warning, and {@code LockExtender} throws. {@code LockAssert} does not notice. {@code unlock} does not throw, and
 * never ends the next holder's lock.
 *
 * <p>If the store is down at {@code extend} or {@code unlock}, a warning is logged. {@code extend} succeeds if the
 * lease is still valid, and a release is retried until the TTL ends.
 */
public final class LeaseholdLockProvider implements ExtensibleLockProvider {
    private static final Duration DEFAULT_TTL = Duration.ofSeconds(30);
    private static final Duration MIN_TTL = Duration.ofMillis(100);
    private static final Duration MAX_TTL = Duration.ofHours(24);
    /** A short {@code lockAtMostFor} lowers the TTL only this far, because {@code extend} may make the run long. */
    private static final Duration MIN_DERIVED_TTL = Duration.ofSeconds(5);

    private final Leasehold client;
    private final Duration ttl;
    private final Optional<Boolean> respectPauses;
    /** Whether the shared table's columns must still be checked. That needs a request, so {@code lock} does it. */
    private volatile boolean columnsUnchecked;

    /**
     * Creates a provider with the default options.
     *
     * @param client the store's client
     * @throws IllegalStateException as {@link Builder#build()} does
     * @throws io.leasehold.ConfigException likewise
     */
    public LeaseholdLockProvider(Leasehold client) {
        this(builder(client));
    }

    private LeaseholdLockProvider(Builder builder) {
        client = builder.client;
        ttl = builder.ttl;
        respectPauses = builder.respectPauses;
        if (!builder.noOldProvider) {
            RedisKeys.check(client);
        }
        if (client.sharesShedLockTable()) {
            SharedTable.checkNamespace(client.namespace());
            if (!builder.jdbcNodesUseDbTime && !builder.noOldProvider) {
                SharedTable.checkZone(ZoneId.systemDefault());
            }
            columnsUnchecked = !SharedTable.isUtc(ZoneId.systemDefault());
        }
    }

    /**
     * Starts a provider with options.
     *
     * @param client the store's client
     * @return a builder
     */
    public static Builder builder(Leasehold client) {
        return new Builder(client);
    }

    /**
     * Returns the lease of a job that runs on this thread, for {@link Lease#check()} and {@link Lease#onLost}. Other
     * threads may use the result. Leave its release to ShedLock.
     *
     * @param name the lock's name, as in {@code @SchedulerLock}
     * @return the lease, even if it is lost
     * @throws IllegalStateException if this thread did not take that lock, or it was unlocked
     */
    public static Lease currentLease(String name) {
        return currentRun(name).lease();
    }

    /**
     * Records the job that runs on this thread as failed, whether it throws or not. Anyone who can read the store can
     * read the reason.
     *
     * @param name the lock's name, as in {@code @SchedulerLock}
     * @param reason text of which the first line is kept, up to 200 bytes
     * @throws IllegalStateException if this thread did not take that lock, or it was unlocked
     */
    public static void recordFailure(String name, String reason) {
        currentRun(name).fail(Objects.requireNonNull(reason, "reason"));
    }

    private static Run currentRun(String name) {
        return ThreadRuns.find(name).orElseThrow(() -> new IllegalStateException(
                "this thread does not hold the lock " + name + " through a LeaseholdLockProvider"));
    }

    /**
     * Takes a lock, without waiting for a holder.
     *
     * @param configuration the lock's name and times
     * @return the lock, or nothing if it is held, in cooldown, or paused and the provider respects pauses
     * @throws LockException if the store is unreachable or refuses the request; the cause has the details
     */
    @Override
    public Optional<SimpleLock> lock(LockConfiguration configuration) {
        String name = configuration.getName();
        Limits limits = Limits.of(configuration);
        Optional<ShedLockRun> begun;
        try {
            if (columnsUnchecked && SharedTable.checkColumns(client, ZoneId.systemDefault())) {
                columnsUnchecked = false;
            }
            begun = ShedLockRun.begin(client, name, ttlFor(configuration), limits.atLeastLeft(), respectPauses);
        } catch (LeaseholdException error) {
            throw new LockException("cannot lock " + name + ": " + error.getMessage(), error);
        }
        return begun.map(granted -> {
            Run run = Run.start(granted, limits.restartIfOver());
            ThreadRuns.add(name, run);
            return new RunLock(run);
        });
    }

    /** Keeps a crashed node from blocking a frequent job for much longer than {@code lockAtMostFor}. */
    private Duration ttlFor(LockConfiguration configuration) {
        Duration atMost = configuration.getLockAtMostFor();
        Duration derived = atMost.compareTo(MIN_DERIVED_TTL) < 0 ? MIN_DERIVED_TTL : atMost;
        return derived.compareTo(ttl) < 0 ? derived : ttl;
    }

    /** The options of a provider. It is not thread-safe. */
    public static final class Builder {
        private final Leasehold client;
        private Duration ttl = DEFAULT_TTL;
        private Optional<Boolean> respectPauses = Optional.empty();
        private boolean jdbcNodesUseDbTime;
        private boolean noOldProvider;

        private Builder(Leasehold client) {
            this.client = Objects.requireNonNull(client, "client");
        }

        /**
         * Sets how long a lock outlives a node that dies or cannot reach the store. The default is 30 s. A shorter
         * {@code lockAtMostFor} lowers it for that lock, but not below 5 s.
         *
         * @param value from 100 ms to 24 h; some stores have a narrower range
         * @return this builder
         */
        public Builder ttl(Duration value) {
            if (value.compareTo(MIN_TTL) < 0 || value.compareTo(MAX_TTL) > 0) {
                throw new IllegalArgumentException("the TTL must be from 100 ms to 24 h, not " + value);
            }
            ttl = value;
            return this;
        }

        /**
         * Sets whether {@code leasehold pause} skips a job. The default is the configuration key
         * {@code respect_pauses}, and otherwise {@code false}.
         *
         * @param value whether to obey pauses
         * @return this builder
         */
        public Builder respectPauses(boolean value) {
            respectPauses = Optional.of(value);
            return this;
        }

        /**
         * Confirms that every node that still has ShedLock's JDBC provider is configured with {@code usingDbTime()},
         * or that none is left. {@code layout=shedlock} needs this in a JVM whose time zone is not UTC.
         *
         * @return this builder
         */
        public Builder jdbcNodesUseDbTime() {
            jdbcNodesUseDbTime = true;
            return this;
        }

        /**
         * Confirms that no node has one of ShedLock's own providers. This allows other keys than those of ShedLock's
         * Redis provider, and includes {@link #jdbcNodesUseDbTime()}. It changes no key.
         *
         * @return this builder
         */
        public Builder noOldProvider() {
            noOldProvider = true;
            return this;
        }

        /**
         * Creates the provider. This makes no request.
         *
         * @return the provider
         * @throws IllegalStateException if the client has {@code layout=shedlock}, and either has a namespace or lacks
         *     a needed {@link #jdbcNodesUseDbTime()}
         * @throws io.leasehold.ConfigException if the store is Redis, its URL has no prefix or one that is a wrong form
         *     of ShedLock's, and {@link #noOldProvider()} is not set
         */
        public LeaseholdLockProvider build() {
            return new LeaseholdLockProvider(this);
        }
    }
}
