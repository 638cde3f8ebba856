package io.leasehold;

import java.util.List;
import java.util.ServiceLoader;

/** The installed {@link ReleaseObserver}s. */
final class ReleaseObservers {
    private static final List<ReleaseObserver> ALL =
            ServiceLoader.load(ReleaseObserver.class, ReleaseObserver.class.getClassLoader()).stream()
                    .map(ServiceLoader.Provider::get).toList();

    private ReleaseObservers() {
    }

    static void askBeforeJob(Lease lease) {
        ALL.forEach(observer -> observer.beforeStrictJob(lease));
    }

    static void tell(Lease lease, boolean isJob) {
        // The open transaction of a caller cannot undo settled work.
        for (ReleaseObserver observer : lease.isSettled() ? List.<ReleaseObserver>of() : ALL) {
            Threads.contain(() -> observer.beforeRelease(lease, isJob));
        }
    }
}
