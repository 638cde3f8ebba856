package io.leasehold.shedlock;

import java.time.Duration;
import java.time.Instant;
import net.javacrumbs.shedlock.core.LockConfiguration;

/** Lock configurations that start now. */
final class Configurations {
    static final Duration HOUR = Duration.ofHours(1);

    private Configurations() {
    }

    static LockConfiguration forAnHour(String name) {
        return of(name, HOUR, Duration.ZERO);
    }

    static LockConfiguration of(String name, Duration atMost, Duration atLeast) {
        return new LockConfiguration(Instant.now(), name, atMost, atLeast);
    }
}
