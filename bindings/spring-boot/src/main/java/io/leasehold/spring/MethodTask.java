package io.leasehold.spring;

import io.leasehold.Job;
import io.leasehold.JobRun;
import java.lang.reflect.UndeclaredThrowableException;

/** The work of a scheduled job. {@code runnable} is Spring's, which calls the bean's proxy and observes the call. */
record MethodTask(JobMethod method, Runnable runnable) implements Job.Work<Object, Exception> {
    @Override
    public Object run(JobRun run) throws Exception {
        return CurrentJob.proceedWith(run, () -> {
            try {
                JobCommitAdvisor.callFor(run, runnable);
                return null;
            } catch (UndeclaredThrowableException checked) {
                // The history should name the method's own exception.
                throw checked.getCause() == null ? checked : checked.getCause();
            }
        });
    }
}
