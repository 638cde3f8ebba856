package io.leasehold.spring;

import io.leasehold.Job;
import io.leasehold.JobResult;
import java.lang.reflect.Method;
import java.util.function.UnaryOperator;
import org.aopalliance.intercept.MethodInvocation;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.core.env.Environment;

/** Makes a call of a {@link LockedJob} method from other code a run of its job, outside any period. */
final class JobAdvisor extends MethodAdvisor<JobMethod> {
    private static final Log LOG = LogFactory.getLog(LockedJob.class);

    JobAdvisor(BeanFactory beans, Environment environment) {
        super(LockedJob.class, beans, environment);
    }

    /** A scheduled run begins outside all advice, so this must be outside the starter's other advisors too. */
    @Override
    public int getOrder() {
        return ORDER - 2;
    }

    Job job(JobMethod method) {
        return method.job(client(), properties());
    }

    @Override
    JobMethod read(Method method, Class<?> beanClass, UnaryOperator<String> placeholders) {
        return JobMethod.of(method, beanClass, placeholders);
    }

    @Override
    Object invoke(JobMethod method, MethodInvocation invocation) throws Throwable {
        if (CurrentJob.isRunning(method.name())) {
            return invocation.proceed();
        }
        EventLoops.warnIfBlocked(method.title());
        try {
            JobResult<Object> result = job(method).run(run -> CurrentJob.proceedWith(run, invocation::proceed));
            if (result instanceof JobResult.Skipped<?> skip) {
                LOG.info("A call of " + method.title() + " did not run: " + skip);
            }
            return null;
        } catch (InterruptedException interrupt) {
            throw Body.forInterrupt(interrupt, invocation.getMethod(), method.title() + " was interrupted");
        }
    }
}
