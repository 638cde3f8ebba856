package io.leasehold;

import java.time.Duration;
import java.util.Optional;

/**
 * Older API: use {@link Leasehold#idempotent} or {@link Leasehold#job} instead.
 *
 * <p>What {@link Once#run} did.
 *
 * @param <T> the type of the job's result
 */
public sealed interface OnceResult<T> {
    /**
     * This caller ran the job.
     *
     * @param <T> the type of the job's result
     * @param value what the job returned
     */
    record Ran<T>(T value) implements OnceResult<T> {
    }

    /**
     * The job had succeeded before.
     *
     * @param <T> the type of the job's result
     * @param by who ran it
     * @param age how long ago
     */
    record AlreadyDone<T>(String by, Duration age) implements OnceResult<T> {
    }

    /**
     * Another caller is running the job, and may still fail.
     *
     * @param <T> the type of the job's result
     * @param holder that caller, if it is known
     */
    record InProgress<T>(Optional<Holder> holder) implements OnceResult<T> {
    }
}
