package io.leasehold;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.time.Instant;
import java.util.Collection;
import java.util.Comparator;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import java.util.function.Predicate;
import java.util.function.Supplier;

/** A job that runs in each of its periods, from {@link Job#schedule}. Any thread may use it. */
public final class Schedule implements AutoCloseable {
    /** With {@link #INTERRUPT_WAIT}, this ends before Docker kills a container. */
    private static final Duration DEFAULT_STOP_GRACE = Duration.ofSeconds(5);
    /** How long interrupted work has to end, and to be recorded as stopped. */
    static final Duration INTERRUPT_WAIT = Duration.ofSeconds(3);

    private final String name;
    private final ClientSettings client;
    private final long handle;
    /** It is {@code null} for a job without {@code db}. */
    private final Lookup.Reader rows;
    private final Job.Work<?, ? extends Exception> work;
    /** Passes a failure on, and returns whether its stack trace is then somebody else's to log. */
    private final Predicate<Throwable> reporter;
    private final Duration stopGrace;
    private final ClassLoader loader = Thread.currentThread().getContextClassLoader();
    private final CountDownLatch ended = new CountDownLatch(1);
    /** Guards the next three fields, and every write of the fourth. */
    private final Object lock = new Object();
    /** When the grace ends, as in {@link System#nanoTime}, or {@code null} before the stop. */
    private Long interruptAt;
    private Thread worker;
    private JobRun current;
    private volatile boolean isInterrupted;

    private Schedule(JobSpec spec, Job.Work<?, ? extends Exception> work, Predicate<Throwable> reporter) {
        this.work = work;
        this.reporter = reporter;
        name = spec.name();
        client = spec.client().settings();
        rows = spec.rows();
        stopGrace = spec.stopGrace().orElse(DEFAULT_STOP_GRACE);
        handle = spec.newSchedule();
    }

    static Schedule start(JobSpec spec, Job.Work<?, ? extends Exception> work, Predicate<Throwable> reporter) {
        Schedule schedule = new Schedule(spec, work, reporter);
        LiveSchedules.add(schedule);
        schedule.awaitRun(Native.NO_HANDLE);
        return schedule;
    }

    /** {@return the time of the next firing, or nothing once the schedule is stopped} */
    public Optional<Instant> nextFiring() {
        return firingsAfter(Instant.now(), 1).stream().findFirst();
    }

    /** Starts no further run, and returns at once. A run in progress goes on. Closing the client does the same. */
    public void stop() {
        synchronized (lock) {
            if (interruptAt == null) {
                interruptAt = System.nanoTime() + stopGrace.toNanos();
            }
        }
        Native.invoke(Native::stopSchedule, handle);
    }

    /**
     * Waits until the schedule is stopped and its last run has ended. Call it in {@code main} of a program that does
     * nothing else, because a schedule does not keep the JVM running.
     *
     * @throws InterruptedException if the thread is interrupted; the schedule goes on
     */
    public void awaitEnd() throws InterruptedException {
        ended.await();
    }

    /**
     * Like {@link #awaitEnd()}, with a time limit.
     *
     * @param limit the longest wait
     * @return whether the schedule has ended
     * @throws InterruptedException if the thread is interrupted; the schedule goes on
     */
    public boolean awaitEnd(Duration limit) throws InterruptedException {
        return ended.await(Arguments.duration(limit, "limit").toNanos(), TimeUnit.NANOSECONDS);
    }

    /**
     * Stops the schedule and ends its run, as the JVM's exit does. A run that outlasts the job's
     * {@linkplain Job#stopGrace grace} is interrupted and has 3 s to end. However it ends, another host then takes
     * over, without using a retry. Called from the work itself, this only stops the schedule.
     */
    @Override
    public void close() {
        closeAll(List.of(this));
    }

    @Override
    public String toString() {
        return "Schedule[" + name + "]";
    }

    /** Closes schedules together, so that their waits do not add up. */
    static void closeAll(Collection<Schedule> schedules) {
        schedules.forEach(Schedule::stop);
        long now = System.nanoTime();
        List<Schedule> others = schedules.stream().filter(schedule -> !schedule.runsOnThisThread())
                .sorted(Comparator.comparingLong(schedule -> schedule.interruptAt() - now)).toList();
        for (Schedule schedule : others) {
            if (!schedule.endsBy(schedule.interruptAt())) {
                schedule.interrupt();
            }
        }
        long limit = System.nanoTime() + INTERRUPT_WAIT.toNanos();
        for (Schedule schedule : others) {
            if (!schedule.endsBy(limit)) {
                Logs.warn("the job " + schedule.name + " is still running after its interrupt; if the JVM exits now,"
                        + " another host takes over");
            }
        }
    }

    List<Instant> firingsAfter(Instant time, int count) {
        Request request = new Request().duration(Duration.between(Instant.EPOCH, time)).number(count);
        return Native.invoke(Native::firingsAfter, handle, request).list(reply -> Instant.EPOCH.plus(reply.duration()));
    }

    /** Waits without a thread. {@code previous} is the lease of the run that has just ended. */
    private void awaitRun(long previous) {
        Request request = new Request().number(previous);
        Supplier<Call> next = () -> new Call(Native.invoke(Native::nextRun, handle, request), client);
        Call.async(next, Function.identity(), Lease::discardUnread)
                .whenCompleteAsync(this::receive, Callbacks::execute);
    }

    private void receive(Reply reply, Throwable error) {
        if (error == null && Lookup.isAskedBy(reply)) {
            Threads.runWith(loader, () -> look(new Lookup(reply)));
            return;
        }
        if (error == null && JobRun.hasBegun(reply)) {
            Threads.runWith(loader, () -> perform(reply));
            return;
        }
        if (error != null) {
            log("the schedule of " + name + " has ended", error);
        }
        stop();
        LiveSchedules.remove(this);
        ended.countDown();
    }

    /** After a failure, the engine waits for a while, and asks again. */
    private void look(Lookup lookup) {
        try {
            rows.read(lookup);
        } catch (Throwable failure) {
            log("the schedule of " + name + " cannot read whether the job is done", failure);
        }
        Call.async(() -> lookup.goOn(client), Function.identity(), Lease::discardUnread)
                .whenCompleteAsync((reply, error) -> {
                    lookup.end();
                    receive(reply, error);
                }, Callbacks::execute);
    }

    private void perform(Reply reply) {
        JobRun run = null;
        try {
            run = JobRun.around(reply);
            Job.runUnder(run, this::workInterruptibly, () -> isInterrupted);
        } catch (Throwable failure) {
            if (isInterrupted && Stops.isInterrupt(failure)) {
                Threads.contain(() -> Logs.warn("the job " + name + " was interrupted because its schedule is closed"));
            } else if (reporter.test(failure)) {
                log("the job " + name + " has failed: " + failure, null);
            } else {
                log("the job " + name + " has failed", failure);
            }
        } finally {
            synchronized (lock) {
                worker = null;
                current = null;
            }
            Thread.interrupted();
            awaitRun(run == null ? Native.NO_HANDLE : run.lease().handle());
        }
    }

    private Object workInterruptibly(JobRun run) throws Exception {
        synchronized (lock) {
            if (isInterrupted) {
                throw new InterruptedException("the schedule was closed before the work began");
            }
            worker = Thread.currentThread();
            current = run;
        }
        return work.run(run);
    }

    private void interrupt() {
        synchronized (lock) {
            isInterrupted = true;
            if (current != null) {
                current.stop().interrupt();
            }
        }
    }

    private boolean runsOnThisThread() {
        synchronized (lock) {
            return worker == Thread.currentThread();
        }
    }

    private long interruptAt() {
        synchronized (lock) {
            return interruptAt;
        }
    }

    /** An interrupt ends the wait, and is kept. */
    private boolean endsBy(long nanoTime) {
        try {
            return ended.await(nanoTime - System.nanoTime(), TimeUnit.NANOSECONDS);
        } catch (InterruptedException interrupt) {
            Thread.currentThread().interrupt();
            return ended.getCount() == 0;
        }
    }

    private static void log(String message, Throwable failure) {
        Threads.contain(() -> Logs.LOGGER.log(Level.ERROR, message, failure));
    }
}
