package io.leasehold.spring;

import io.leasehold.JobRun;
import io.leasehold.SpringJobs;
import java.util.concurrent.CancellationException;
import java.util.concurrent.atomic.AtomicReference;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.aop.support.annotation.AnnotationMatchingPointcut;

/**
 * Makes a scheduled run and the transaction of its method agree. A run that is stopped will be repeated, so it must not
 * commit, and one that has committed must not be repeated. Like {@link CommitCheckAdvisor}, this runs inside the
 * transaction's advisor.
 */
final class JobCommitAdvisor extends DefaultPointcutAdvisor {
    private static final long serialVersionUID = 1L;
    /** The scheduled run whose method this thread is calling. It is hidden from the calls that the method makes. */
    private static final ThreadLocal<JobRun> SCHEDULED = new ThreadLocal<>();

    JobCommitAdvisor() {
        super(new AnnotationMatchingPointcut(null, LockedJob.class, true),
                (MethodInterceptor) JobCommitAdvisor::invoke);
    }

    /** Makes the call of a scheduled run. A direct call is left alone, because nothing repeats it. */
    static void callFor(JobRun run, Runnable call) {
        SCHEDULED.set(run);
        try {
            call.run();
        } finally {
            SCHEDULED.remove();
        }
    }

    private static Object invoke(MethodInvocation invocation) throws Throwable {
        JobRun run = SCHEDULED.get();
        if (run == null) {
            return invocation.proceed();
        }
        // A retry may have swallowed the interrupt.
        refuseIfStopped(run, null);
        AtomicReference<InterruptedException> thrown = new AtomicReference<>();
        Transactions.aroundCommit(() -> refuseIfStopped(run, thrown.get()), () -> SpringJobs.noteCommit(run));
        SCHEDULED.remove();
        try {
            return invocation.proceed();
        } catch (InterruptedException interrupt) {
            // Spring commits after a checked exception.
            thrown.set(interrupt);
            throw interrupt;
        } finally {
            SCHEDULED.set(run);
        }
    }

    static void refuseIfStopped(JobRun run, InterruptedException thrown) {
        if (thrown != null || SpringJobs.isStopped(run)) {
            CancellationException refusal = new CancellationException("the job " + run.lease().name()
                    + " was interrupted, so its transaction is rolled back and the job will run again");
            refusal.initCause(thrown == null ? new InterruptedException() : thrown);
            throw refusal;
        }
    }
}
