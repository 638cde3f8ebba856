package io.leasehold.spring;

import io.leasehold.JobRun;
import java.util.Objects;
import java.util.concurrent.Callable;

/** Gives a {@link LockedJob} method its run, for {@link JobRun#periodStart()} and {@link JobRun#check()}. */
public final class CurrentJob {
    private static final ThreadLocal<JobRun> INNERMOST = new ThreadLocal<>();

    private CurrentJob() {
    }

    /**
     * Returns the run of the innermost {@link LockedJob} method on this thread. Other threads may use the result.
     *
     * @return the run, even if its lease is lost
     * @throws IllegalStateException if no such method runs on this thread
     */
    public static JobRun get() {
        JobRun run = INNERMOST.get();
        if (run == null) {
            throw new IllegalStateException("no @LockedJob method runs on this thread. Call the method on an injected"
                    + " bean, not through `this`, and get the run before moving to another thread. In a unit test,"
                    + " supply a run with CurrentJob.callWith.");
        }
        return run;
    }

    /**
     * Calls code with a current run and its lease, so that a unit test can call a method without Spring.
     *
     * @param <T> the type of the code's result
     * @param run what {@link #get()} returns meanwhile, from {@link io.leasehold.Job#run}
     * @param code the code
     * @return what the code returned
     * @throws Exception what the code threw
     */
    @SuppressWarnings("unchecked")
    public static <T> T callWith(JobRun run, Callable<T> code) throws Exception {
        return (T) proceedWith(Objects.requireNonNull(run, "run"), code::call);
    }

    /** Returns whether this thread is doing the work of a job, and no other job's inside it. */
    static boolean isRunning(String name) {
        JobRun run = INNERMOST.get();
        return run != null && run.lease().name().equals(name);
    }

    static boolean isAnyRunning() {
        return INNERMOST.get() != null;
    }

    static Object proceedWith(JobRun run, Body body) throws Exception {
        JobRun outer = INNERMOST.get();
        INNERMOST.set(run);
        try {
            return CurrentLease.proceedWith(new Holding(run.lease(), Access.EXCLUSIVE), body);
        } catch (Throwable failure) {
            throw Body.asException(failure);
        } finally {
            INNERMOST.set(outer);
        }
    }
}
