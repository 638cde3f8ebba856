package io.leasehold;

import java.util.HashSet;
import java.util.List;
import java.util.Set;

/**
 * Closes the schedules when the JVM exits. The hook exists only while a schedule does, since it keeps its class loader
 * alive.
 */
final class LiveSchedules {
    private static final Set<Schedule> LIVE = new HashSet<>();

    private static Thread hook;

    private LiveSchedules() {
    }

    static synchronized void add(Schedule schedule) {
        if (LIVE.isEmpty()) {
            hook = Threads.create("leasehold-schedules", () -> Schedule.closeAll(all()));
            ExitHook.unlessExiting(() -> Runtime.getRuntime().addShutdownHook(hook));
        }
        LIVE.add(schedule);
    }

    static synchronized void remove(Schedule schedule) {
        if (LIVE.remove(schedule) && LIVE.isEmpty()) {
            ExitHook.unlessExiting(() -> Runtime.getRuntime().removeShutdownHook(hook));
        }
    }

    private static synchronized List<Schedule> all() {
        return List.copyOf(LIVE);
    }
}
