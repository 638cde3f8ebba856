package io.leasehold.spring;

import io.leasehold.SpringWork;
import java.lang.reflect.Method;
import java.lang.reflect.UndeclaredThrowableException;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Predicate;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.aop.Advisor;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.framework.AdvisedSupport;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.aop.framework.ReflectiveMethodInvocation;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.transaction.CannotCreateTransactionException;

/**
 * Reaches the database of a scheduled {@link LockedJob} method without calling the method, so that the job's row can
 * overrule the marker or the lock of another tenant.
 *
 * <p>It runs the method's transaction advice alone. If an aspect could choose a tenant with tables of its own, it runs
 * the aspects too, and leaves them with {@link NotRun}.
 */
final class ScheduleRoute implements SpringWork.Route {
    private final String title;
    private final Object proxy;
    private final Object target;
    private final Method method;
    private final List<Object> transactionAdvice;
    /** It is empty if the application has no advice on the method. */
    private final List<Object> adviceWithAspects;

    ScheduleRoute(String title, Object proxy, Method method) {
        this.title = title;
        this.proxy = proxy;
        this.method = method;
        List<Advisor> advisors = new ArrayList<>();
        Object layer = proxy;
        while (layer instanceof Advised advised && AopProxyUtils.getSingletonTarget(layer) != null) {
            advisors.addAll(List.of(advised.getAdvisors()));
            layer = AopProxyUtils.getSingletonTarget(layer);
        }
        target = layer;
        Predicate<Advisor> isTransactional = AdviceChain::isTransactional;
        transactionAdvice = interceptors(advisors.stream().filter(isTransactional));
        List<Object> all = interceptors(advisors.stream().filter(isTransactional.or(AdviceChain::isOfApplication)));
        adviceWithAspects = all.size() > transactionAdvice.size() ? all : List.of();
    }

    /** A schedule has a thread of its own. */
    @Override
    public boolean isJoined() {
        return false;
    }

    @Override
    public void lend(SpringWork.Look look) {
        if (adviceWithAspects.isEmpty() || !mayHaveTenants() || !lookThroughAspects(look)) {
            call(transactionAdvice, () -> {
                MethodRoute.lookInTransaction(title, look);
                return null;
            });
        }
    }

    private boolean mayHaveTenants() {
        try {
            return (Boolean) call(transactionAdvice, () -> Statements.get(title, this::seesTenants));
        } catch (CannotCreateTransactionException mayNeedATenant) {
            return true;
        }
    }

    private boolean seesTenants() throws SQLException {
        BoundConnection bound = BoundConnection.current(title);
        DataSource source = bound.source().orElse(null);
        return source == null || source.isWrapperFor(AbstractRoutingDataSource.class) || LazyRoute.isUndecided(bound)
                || TenantTables.mayExist(source, bound.connection());
    }

    /** Returns whether it has looked. A tenant without the tables shares those that the transaction begins with. */
    private boolean lookThroughAspects(SpringWork.Look look) {
        AtomicBoolean hasLooked = new AtomicBoolean();
        try {
            call(adviceWithAspects, () -> {
                if (!hasLooked.get() && Statements.get(title, this::seesTables)) {
                    MethodRoute.lookInTransaction(title, look);
                    hasLooked.set(true);
                }
                throw new NotRun(title);
            });
        } catch (NotRun expected) {
            return hasLooked.get();
        }
        return hasLooked.get();
    }

    private boolean seesTables() throws SQLException {
        return TenantTables.areVisible(BoundConnection.current(title).connection());
    }

    private List<Object> interceptors(Stream<Advisor> advisors) {
        AdvisedSupport chain = new AdvisedSupport();
        chain.addAdvisors(advisors.toList());
        return chain.getInterceptorsAndDynamicInterceptionAdvice(method, target.getClass());
    }

    /** Runs advice with other code in the place of the method. */
    private Object call(List<Object> advice, Body code) {
        try {
            return new ReflectiveMethodInvocation(proxy, target, method, new Object[0], target.getClass(), advice) {
                @Override
                protected Object invokeJoinpoint() throws Throwable {
                    return code.proceed();
                }
            }.proceed();
        } catch (RuntimeException | Error failure) {
            throw failure;
        } catch (Throwable failure) {
            throw new UndeclaredThrowableException(failure);
        }
    }
}
