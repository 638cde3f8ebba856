package io.leasehold.spring;

import io.leasehold.JobRun;
import io.leasehold.Schedule;
import io.leasehold.SpringJobs;
import java.time.Duration;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.SmartLifecycle;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.concurrent.ExecutorConfigurationSupport;
import org.springframework.scheduling.concurrent.SimpleAsyncTaskScheduler;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;
import org.springframework.scheduling.config.TaskSchedulerRouter;

/**
 * Ends the runs that outlast the phase in which Spring stops its schedulers.
 *
 * <p>A scheduler interrupts its tasks when it is destroyed, and by default does not wait for them. Work that catches
 * that interrupt would count as a success, and the JVM would exit before a stop is recorded. So this interrupts first.
 * It is a factory post-processor only to be destroyed after the ordinary beans, like {@link ClientCloser}.
 */
final class JobShutdown implements BeanFactoryPostProcessor, SmartLifecycle, DisposableBean {
    private final ConfigurableApplicationContext context;
    private final Set<Tick> working = ConcurrentHashMap.newKeySet();
    private volatile CompletableFuture<Void> schedulesClosed = CompletableFuture.completedFuture(null);
    private volatile boolean isRunning;

    /** A tick of a job with a fixed rate or delay. Close it when its run, if it has one, is recorded. */
    final class Tick implements AutoCloseable {
        private final IntervalTask task;
        private final CompletableFuture<Void> ended = new CompletableFuture<>();
        private JobRun run;
        private long start;

        private Tick(IntervalTask task) {
            this.task = task;
        }

        void begin(JobRun begun) {
            run = begun;
            start = System.nanoTime();
            working.add(this);
        }

        boolean hasBegun() {
            return run != null;
        }

        Duration elapsed() {
            return Duration.ofNanos(System.nanoTime() - start);
        }

        @Override
        public void close() {
            working.remove(this);
            ended.complete(null);
        }
    }

    /** Finds the scheduler that Spring's own router has chosen for a task. */
    private static final class Router extends TaskSchedulerRouter {
        TaskScheduler schedulerOf(IntervalTask task) {
            try {
                return determineTargetScheduler(task);
            } finally {
                destroy();
            }
        }
    }

    JobShutdown(ConfigurableApplicationContext context) {
        this.context = context;
    }

    Tick newTick(IntervalTask task) {
        return new Tick(task);
    }

    /** Closes schedules on another thread, so that their grace and Spring's wait for its tasks do not add up. */
    CompletableFuture<Void> closeInBackground(List<Schedule> schedules) {
        schedulesClosed = CompletableFuture.runAsync(
                () -> SpringJobs.closeAll(schedules), close -> new Thread(close, "leasehold-shutdown").start());
        return schedulesClosed;
    }

    @Override
    public void postProcessBeanFactory(ConfigurableListableBeanFactory beans) {
    }

    @Override
    public void start() {
        isRunning = true;
    }

    @Override
    public void stop() {
        isRunning = false;
        if (context.isClosed()) {
            interrupt(working.stream().filter(tick -> hasGivenUpOn(tick.task)).toList());
        }
        // A job's stopGrace may be longer than Spring's timeout.
        schedulesClosed.join();
    }

    @Override
    public boolean isRunning() {
        return isRunning;
    }

    @Override
    public int getPhase() {
        return ExecutorConfigurationSupport.DEFAULT_PHASE - 1;
    }

    /** The remaining runs would die with the JVM, and a death leaves a cooldown for the whole interval. */
    @Override
    public void destroy() {
        if (SpringJobs.isJvmExiting()) {
            interrupt(List.copyOf(working));
            working.forEach(tick -> SpringJobs.abandon(tick.run, tick.task.cooldownAtExit(tick.elapsed())));
        }
    }

    /**
     * Returns whether a task's scheduler has waited for it in vain. One that is set to await its tasks when it is
     * destroyed is still running now. The scheduler for virtual threads waits in its phase only for fixed delays.
     */
    private boolean hasGivenUpOn(IntervalTask task) {
        TaskScheduler scheduler = task.scheduler();
        if (scheduler instanceof TaskSchedulerRouter) {
            Router router = new Router();
            router.setBeanFactory(context.getBeanFactory());
            scheduler = router.schedulerOf(task);
        }
        return scheduler instanceof ThreadPoolTaskScheduler pool && !pool.isRunning()
                || scheduler instanceof SimpleAsyncTaskScheduler simple && !simple.isRunning() && task.isFixedDelay();
    }

    private void interrupt(List<Tick> ticks) {
        ticks.forEach(tick -> SpringJobs.interrupt(tick.run));
        CompletableFuture.allOf(ticks.stream().map(tick -> tick.ended).toArray(CompletableFuture<?>[]::new))
                .completeOnTimeout(null, SpringJobs.INTERRUPT_WAIT.toMillis(), TimeUnit.MILLISECONDS).join();
        for (Tick tick : ticks) {
            if (!tick.ended.isDone()) {
                LogFactory.getLog(LockedJob.class)
                        .warn("The job " + tick.run.lease().name() + " is still running after its interrupt");
            }
        }
    }
}
