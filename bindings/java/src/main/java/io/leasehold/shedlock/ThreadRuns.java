package io.leasehold.shedlock;

import java.lang.ref.WeakReference;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;

/**
 * The runs that each thread started. A lookup by name alone could give a run that has outlived {@code lockAtMostFor}
 * the token of its successor. The references are weak, because another thread may unlock, or none.
 */
final class ThreadRuns {
    private static final ThreadLocal<Map<String, WeakReference<Run>>> RUNS = ThreadLocal.withInitial(HashMap::new);

    private ThreadRuns() {
    }

    static void add(String name, Run run) {
        RUNS.get().values().removeIf(reference -> unfinished(reference).isEmpty());
        RUNS.get().put(name, new WeakReference<>(run));
    }

    static Optional<Run> find(String name) {
        return Optional.ofNullable(RUNS.get().get(name)).flatMap(ThreadRuns::unfinished);
    }

    private static Optional<Run> unfinished(WeakReference<Run> reference) {
        return Optional.ofNullable(reference.get()).filter(run -> !run.isFinished());
    }
}
