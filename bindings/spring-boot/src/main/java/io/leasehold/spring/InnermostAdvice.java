package io.leasehold.spring;

import java.util.Arrays;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.Advisor;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.beans.factory.config.SmartInstantiationAwareBeanPostProcessor;

/**
 * Lets work with {@code db} see its connection after all aspects have run, because one may choose the tenant. No
 * order is lower than that of an aspect without {@code @Order}, so this appends its advisor to each finished proxy.
 */
final class InnermostAdvice implements SmartInstantiationAwareBeanPostProcessor {
    static final Advisor ADVISOR = new DefaultPointcutAdvisor(CommitCheckAdvisor.pointcut(),
            (MethodInterceptor) invocation -> MethodCall.of(invocation).proceedInnermost(invocation::proceed));

    /** A bean in a circular reference gets its proxy here. */
    @Override
    public Object getEarlyBeanReference(Object bean, String name) {
        return postProcessAfterInitialization(bean, name);
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        for (Object layer = bean; layer instanceof Advised proxy; layer = AopProxyUtils.getSingletonTarget(layer)) {
            if (!proxy.isFrozen() && proxy.indexOf(ADVISOR) < 0
                    && Arrays.stream(proxy.getAdvisors()).anyMatch(CommitCheckAdvisor.class::isInstance)) {
                proxy.addAdvisor(ADVISOR);
            }
        }
        return bean;
    }
}
