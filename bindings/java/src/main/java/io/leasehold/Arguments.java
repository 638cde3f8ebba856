package io.leasehold;

import java.time.Duration;
import java.util.Objects;

/** Checks the arguments of public methods, with messages that name them. */
final class Arguments {
    /** The engine's longest duration. A longer one, such as {@code ChronoUnit.FOREVER}, means the same. */
    private static final Duration MAX_DURATION = Duration.ofDays(100 * 365);

    private Arguments() {
    }

    static <T> T required(T value, String name) {
        return Objects.requireNonNull(value, () -> name + " must not be null");
    }

    static Duration duration(Duration duration, String name) {
        if (required(duration, name).isNegative()) {
            throw new IllegalArgumentException(name + " must not be negative: " + duration);
        }
        return duration.compareTo(MAX_DURATION) > 0 ? MAX_DURATION : duration;
    }

    /** Throws for {@code in(dataSource)} after {@code withoutDb()}. */
    static void refuseWithoutDb(boolean isWithoutDb) {
        if (isWithoutDb) {
            throw new IllegalStateException("withoutDb() and in(dataSource) contradict each other: remove one");
        }
    }
}
