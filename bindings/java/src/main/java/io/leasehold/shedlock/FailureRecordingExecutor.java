package io.leasehold.shedlock;

import java.util.Objects;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockingTaskExecutor;

/**
 * Records a task that throws as a failed run. ShedLock does not tell a provider how a task has ended.
 *
 * <pre>{@code
 * LockingTaskExecutor executor = new FailureRecordingExecutor(new DefaultLockingTaskExecutor(provider));
 * }</pre>
 */
public final class FailureRecordingExecutor implements LockingTaskExecutor {
    private final LockingTaskExecutor executor;

    /**
     * Wraps an executor.
     *
     * @param executor one that takes its locks from a {@link LeaseholdLockProvider}, on the thread of the task
     */
    public FailureRecordingExecutor(LockingTaskExecutor executor) {
        this.executor = Objects.requireNonNull(executor, "executor");
    }

    @Override
    public void executeWithLock(Runnable task, LockConfiguration configuration) {
        Runnable observed = () -> ThreadRuns.observe(() -> {
            task.run();
            return null;
        });
        executor.executeWithLock(observed, configuration);
    }

    @Override
    public void executeWithLock(Task task, LockConfiguration configuration) throws Throwable {
        Task observed = () -> ThreadRuns.observe(() -> {
            task.call();
            return null;
        });
        executor.executeWithLock(observed, configuration);
    }

    @Override
    public <T> TaskResult<T> executeWithLock(TaskWithResult<T> task, LockConfiguration configuration) throws Throwable {
        return executor.executeWithLock(() -> ThreadRuns.observe(task::call), configuration);
    }
}
