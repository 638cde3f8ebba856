package io.leasehold.shedlock;

import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.Advisor;
import org.springframework.aop.PointcutAdvisor;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.beans.factory.config.BeanPostProcessor;

/**
 * Records a {@code @SchedulerLock} method that throws as a failed run. ShedLock does not tell a provider how a method
 * has ended. Add {@code @Import(FailureRecordingPostProcessor.class)} to a Spring application without the starter.
 *
 * <p>It needs ShedLock's default mode, {@code PROXY_METHOD}.
 */
public final class FailureRecordingPostProcessor implements BeanPostProcessor {
    private static final String SHEDLOCK = "net.javacrumbs.shedlock.";
    private static final MethodInterceptor OBSERVE = invocation -> ThreadRuns.observe(invocation::proceed);

    /** Creates the post-processor. */
    public FailureRecordingPostProcessor() {
    }

    /**
     * Adds an interceptor directly inside ShedLock's. An advisor bean could not get there: ShedLock's has the lowest
     * precedence by default, and so has that of {@code @Transactional}, whose commit may fail.
     */
    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (bean instanceof Advised proxy && !proxy.isFrozen() && proxy.indexOf(OBSERVE) < 0) {
            for (Advisor advisor : proxy.getAdvisors()) {
                if (advisor instanceof PointcutAdvisor locking && advisor.getClass().getName().startsWith(SHEDLOCK)) {
                    Advisor observing = new DefaultPointcutAdvisor(locking.getPointcut(), OBSERVE);
                    proxy.addAdvisor(proxy.indexOf(advisor) + 1, observing);
                }
            }
        }
        return bean;
    }
}
