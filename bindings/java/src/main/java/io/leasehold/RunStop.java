package io.leasehold;

import java.time.Duration;

/**
 * Interrupts the work of a run for a shutdown, and remembers that. Work may catch an interrupt and return halfway, so
 * the thread's status does not tell. Any thread may use this.
 */
final class RunStop {
    /** It is {@code null} before the work, and once that has returned. */
    private Thread worker;
    private boolean hasInterrupted;
    private boolean isCommitted;
    private boolean isEndDeferred;
    private String undoneReason;
    private Duration cooldown;

    /** Does the work of a run on this thread, where {@link #interrupt} reaches it. */
    <T, E extends Exception> T perform(Job.Work<T, E> work, JobRun run) throws E, InterruptedException {
        Runnable leave = PlainWork.begin();
        setWorker(Thread.currentThread());
        try {
            return work.run(run);
        } finally {
            setWorker(null);
            leave.run();
        }
    }

    /** It does nothing a second time, or to work that has returned and so is complete. */
    synchronized void interrupt() {
        if (worker != null && !hasInterrupted) {
            hasInterrupted = true;
            worker.interrupt();
        }
    }

    synchronized boolean hasInterrupted() {
        return hasInterrupted;
    }

    /** Notes that all of the work has taken effect, so that an interrupt is no reason to repeat it. */
    synchronized void noteCommit() {
        isCommitted = true;
    }

    synchronized boolean isCommitted() {
        return isCommitted;
    }

    /** Leaves the end of a run whose work returns to the transaction that the work has joined. */
    synchronized void deferEnd() {
        isEndDeferred = true;
    }

    synchronized boolean isEndDeferred() {
        return isEndDeferred;
    }

    /** Sets why work that returns has had no effect, or {@code null} if it has. */
    synchronized void setUndoneReason(String reason) {
        undoneReason = reason;
    }

    synchronized String undoneReason() {
        return undoneReason;
    }

    /** Sets the cooldown that replaces any other if the run counts as stopped. */
    synchronized void setCooldown(Duration time) {
        cooldown = time;
    }

    /** Returns {@code null} if a stop leaves the same cooldown as a failure. */
    synchronized Duration cooldown() {
        return cooldown;
    }

    private synchronized void setWorker(Thread thread) {
        worker = thread;
    }
}
