package io.leasehold.shedlock;

import java.lang.ref.WeakReference;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;

/**
 * The runs that each thread started. A lookup by name alone could give a run that has outlived {@code lockAtMostFor}
 * the token of its successor. The references are weak, because another thread may unlock, or none.
 */
final class ThreadRuns {
    private static final ThreadLocal<Map<String, WeakReference<Run>>> RUNS =
            ThreadLocal.withInitial(LinkedHashMap::new);

    private ThreadRuns() {
    }

    /** A task that may throw anything. */
    @FunctionalInterface
    interface Task<T, E extends Throwable> {
        T call() throws E;
    }

    static void add(String name, Run run) {
        RUNS.get().values().removeIf(reference -> unfinished(reference).isEmpty());
        // The newest run must come last.
        RUNS.get().remove(name);
        RUNS.get().put(name, new WeakReference<>(run));
    }

    static Optional<Run> find(String name) {
        return Optional.ofNullable(RUNS.get().get(name)).flatMap(ThreadRuns::unfinished);
    }

    /** Calls a task that ShedLock has just locked, and tells this thread's newest run how it has ended. */
    static <T, E extends Throwable> T observe(Task<T, E> task) throws E {
        Optional<Run> newest =
                RUNS.get().values().stream().flatMap(run -> unfinished(run).stream()).reduce((older, newer) -> newer);
        try {
            T value = task.call();
            newest.ifPresent(run -> run.taskEnded(failureOf(value)));
            return value;
        } catch (Throwable failure) {
            newest.ifPresent(run -> run.taskEnded(failure));
            throw failure;
        }
    }

    /** An {@code @Async} method may fail by returning a failed future. ShedLock does not wait for a pending one. */
    private static Throwable failureOf(Object value) {
        Throwable failure = value instanceof CompletableFuture<?> future && future.isCompletedExceptionally()
                ? future.handle((result, error) -> error).join() : null;
        return failure instanceof CompletionException && failure.getCause() != null ? failure.getCause() : failure;
    }

    private static Optional<Run> unfinished(WeakReference<Run> reference) {
        return Optional.ofNullable(reference.get()).filter(run -> !run.isFinished());
    }
}
