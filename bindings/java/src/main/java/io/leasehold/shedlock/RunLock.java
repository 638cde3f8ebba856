package io.leasehold.shedlock;

import java.time.Duration;
import java.util.Optional;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;

/**
 * ShedLock's handle to a run. It is spent by {@code unlock} or a successful {@code extend}.
 *
 * <p>ShedLock's {@code AbstractSimpleLock} is also spent by a failed {@code extend}. The {@code unlock} that ShedLock
 * then calls would throw, and hide the job's own result or exception.
 */
final class RunLock implements SimpleLock {
    private final Run run;
    private boolean spent;

    RunLock(Run run) {
        this.run = run;
    }

    @Override
    public synchronized void unlock() {
        checkNotSpent();
        spent = true;
        run.finish();
    }

    @Override
    public synchronized Optional<SimpleLock> extend(Duration lockAtMostFor, Duration lockAtLeastFor) {
        checkNotSpent();
        String name = run.lease().name();
        spent = run.extend(Limits.of(new LockConfiguration(ClockProvider.now(), name, lockAtMostFor, lockAtLeastFor)));
        return spent ? Optional.of(new RunLock(run)) : Optional.empty();
    }

    private void checkNotSpent() {
        if (spent) {
            throw new IllegalStateException("the lock " + run.lease().name() + " was already unlocked or extended");
        }
    }
}
