package io.leasehold.spring;

import java.util.Arrays;
import java.util.List;
import java.util.function.Predicate;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.Advisor;
import org.springframework.aop.PointcutAdvisor;
import org.springframework.aop.ProxyMethodInvocation;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.support.AopUtils;
import org.springframework.transaction.interceptor.TransactionInterceptor;

/** The advisors of one method, with the outermost first. {@code isComplete} is false if the proxy hides some. */
record AdviceChain(List<Advisor> advisors, boolean isComplete) {
    static AdviceChain of(MethodInvocation invocation) {
        if (!(((ProxyMethodInvocation) invocation).getProxy() instanceof Advised proxy)
                || invocation.getThis() == null) {
            return new AdviceChain(List.of(), false);
        }
        return new AdviceChain(Arrays.stream(proxy.getAdvisors()).filter(it -> applies(it, invocation)).toList(),
                !AopUtils.isAopProxy(invocation.getThis()));
    }

    /** Returns the transaction advice inside {@code own}, or {@code null} if the application has advice there too. */
    TransactionInterceptor transactionAdviceAlone(Advisor own) {
        List<Advisor> inner = inside(advisor -> advisor == own);
        if (!isComplete || inner.stream().anyMatch(AdviceChain::isOfApplication)) {
            return null;
        }
        return inner.stream().filter(AdviceChain::isTransactional).reduce((first, last) -> last)
                .map(advisor -> (TransactionInterceptor) advisor.getAdvice()).orElse(null);
    }

    /** Returns whether code of the application may run between the transaction's start and the method. */
    boolean hasAdviceInTransaction() {
        return !isComplete || inside(AdviceChain::isTransactional).stream().anyMatch(AdviceChain::isOfApplication);
    }

    /** Returns whether the application has advice between {@link CommitCheckAdvisor} and {@link InnermostAdvice}. */
    boolean hasInnerAdvice() {
        List<Advisor> inner = inside(CommitCheckAdvisor.class::isInstance);
        int innermost = inner.indexOf(InnermostAdvice.ADVISOR);
        return innermost >= 0 && inner.subList(0, innermost).stream().anyMatch(AdviceChain::isOfApplication);
    }

    private List<Advisor> inside(Predicate<Advisor> isOuter) {
        return advisors.stream().dropWhile(isOuter.negate()).skip(1).toList();
    }

    static boolean isTransactional(Advisor advisor) {
        return advisor.getAdvice() instanceof TransactionInterceptor;
    }

    static boolean isOfApplication(Advisor advisor) {
        Class<?> type = advisor.getAdvice().getClass();
        if (isTransactional(advisor) || type.getProtectionDomain() == AdviceChain.class.getProtectionDomain()) {
            return false;
        }
        String name = type.getName();
        // The advice of spring-aop calls the application's aspects.
        return !name.startsWith("org.springframework.") || name.startsWith("org.springframework.aop.");
    }

    private static boolean applies(Advisor advisor, MethodInvocation invocation) {
        if (!(advisor instanceof PointcutAdvisor selective)) {
            return true;
        }
        return selective.getPointcut().getMethodMatcher()
                .matches(invocation.getMethod(), invocation.getThis().getClass());
    }
}
