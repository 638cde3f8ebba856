package io.leasehold.shedlock;

import java.time.Duration;
import java.time.Instant;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;

/**
 * {@code lockAtMostFor} and {@code lockAtLeastFor}, counted on the monotonic clock.
 *
 * @param start the {@link System#nanoTime()} at which they had already run for {@code age}
 */
record Limits(Duration atMost, Duration atLeast, long start, Duration age) {
    /** Counts from the configuration's {@code createdAt}, unless its time is already over. */
    static Limits of(LockConfiguration configuration) {
        // There is no getter for createdAt. lockAtMostFor may be too long to add to an Instant.
        Instant createdAt = configuration.getLockAtLeastUntil().minus(configuration.getLockAtLeastFor());
        Duration age = Duration.between(createdAt, ClockProvider.now());
        return new Limits(configuration.getLockAtMostFor(), configuration.getLockAtLeastFor(), System.nanoTime(),
                age.isNegative() ? Duration.ZERO : age).restartIfOver();
    }

    /** Counts from now if no time is left, as after a slow request. The job would otherwise run without a lock. */
    Limits restartIfOver() {
        return atMostLeft().isZero() ? new Limits(atMost, atLeast, System.nanoTime(), Duration.ZERO) : this;
    }

    Duration atMostLeft() {
        return left(atMost);
    }

    Duration atLeastLeft() {
        return left(atLeast);
    }

    private Duration left(Duration limit) {
        Duration elapsed = age.plusNanos(System.nanoTime() - start);
        return limit.compareTo(elapsed) > 0 ? limit.minus(elapsed) : Duration.ZERO;
    }
}
