package io.leasehold.shedlock;

import io.leasehold.Lease;
import io.leasehold.LeaseLostException;
import io.leasehold.LeaseholdException;
import io.leasehold.ShedLockRun;
import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.lang.ref.Cleaner;
import java.util.concurrent.atomic.AtomicBoolean;
import net.javacrumbs.shedlock.support.LockException;

/** One run of a job: its lease and its limits, from {@code lock} through each {@code extend} to {@code unlock}. */
final class Run {
    private static final Logger LOGGER = ShedLockRun.logger();
    private static final Cleaner CLEANER = Cleaner.create();

    private final ShedLockRun job;
    private final Lease lease;
    private final AtomicBoolean lossLogged = new AtomicBoolean();
    private volatile Limits limits;
    private volatile boolean finished;
    /** The reason that the job itself gave for a failure, or {@code null}. */
    private volatile String reason;
    /** The task's exception, or {@code null}. */
    private volatile Throwable thrown;

    private Run(ShedLockRun job, Limits limits) {
        this.job = job;
        this.lease = job.lease();
        this.limits = limits;
    }

    static Run start(ShedLockRun job, Limits limits) {
        Run run = new Run(job, limits);
        Lease lease = job.lease();
        try {
            lease.setDeadline(limits.atMostLeft());
        } catch (LeaseholdException error) {
            // The job will not run here, so no cooldown may keep it from running elsewhere.
            lease.waiveAtLeast();
            lease.releaseAsync();
            throw new LockException("cannot lock " + lease.name() + ": " + error.getMessage(), error);
        }
        lease.onLost(lost -> {
            // Some callers never unlock, and let lockAtMostFor end the lock. This frees their lease's native memory.
            CLEANER.register(run, lease::releaseAsync);
            run.logLoss(lost);
        });
        return run;
    }

    Lease lease() {
        return lease;
    }

    boolean isFinished() {
        return finished;
    }

    void fail(String why) {
        reason = why;
    }

    /** Notes what a task threw, or {@code null}. If tasks are nested in one run, the outermost ends last and counts. */
    void taskEnded(Throwable failure) {
        thrown = failure;
    }

    /** Replaces both limits, and returns whether the lease was still held. */
    boolean extend(Limits changed) {
        // The new deadline may be earlier than the first lockAtLeastFor, and may pass at once.
        lease.waiveAtLeast();
        try {
            lease.setDeadline(changed.atMostLeft());
        } catch (LeaseLostException lost) {
            logLoss(lost);
            return false;
        } catch (LeaseholdException error) {
            LOGGER.log(Level.WARNING, "cannot extend {0}: {1}", lease.name(), error.getMessage());
            return false;
        }
        limits = changed;
        return isStillHeld();
    }

    /** Asks the store, because another client may have broken the lock since its last renewal. */
    private boolean isStillHeld() {
        try {
            job.renew();
        } catch (LeaseLostException lost) {
            logLoss(lost);
            // The new deadline has passed already, so the extension itself took effect.
            return lost.reason() == LeaseLostException.Reason.HELD_TOO_LONG;
        } catch (LeaseholdException error) {
            // Renewals are retried in the background, and the lease is valid until its TTL ends.
            LOGGER.log(Level.WARNING, "cannot confirm the extension of {0}: {1}", lease.name(), error.getMessage());
            return lease.isValid();
        }
        return true;
    }

    /** Ends and records the run, with the rest of {@code lockAtLeastFor} as its cooldown. An error is only logged. */
    void finish() {
        finished = true;
        try {
            lease.waiveAtLeast();
            if (thrown == null) {
                job.end(reason, limits.atLeastLeft());
            } else {
                job.fail(thrown, reason, limits.atLeastLeft());
            }
        } catch (LeaseLostException lost) {
            if (lost.reason() != LeaseLostException.Reason.RELEASED) {
                logLoss(lost);
            }
        } catch (LeaseholdException error) {
            LOGGER.log(Level.WARNING, "cannot unlock {0}, which ends with its TTL: {1}", lease.name(),
                    error.getMessage());
        }
    }

    private void logLoss(LeaseLostException lost) {
        if (!lossLogged.getAndSet(true)) {
            String reason = lost.reason() == LeaseLostException.Reason.HELD_TOO_LONG
                    ? "lockAtMostFor has passed" : lost.getMessage();
            LOGGER.log(Level.WARNING, "lost the lock {0} before its job ended, so the job may run twice: {1}",
                    lease.name(), reason);
        }
    }
}
