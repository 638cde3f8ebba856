package io.leasehold.spring;

import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.Statement;
import java.util.Map;
import java.util.Optional;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;

/**
 * A lazy connection of a routing data source, which picks its database at the first statement. With {@code db}, that is
 * Leasehold's own. This refuses a method whose first statement would have gone elsewhere.
 */
final class LazyRoute {
    /** The field in which the handler of a lazy connection has the real one. */
    private static final String TARGET = "target";

    private final String title;
    private final Reflected handler;
    private final Reflected router;
    private final Object claimed;
    private boolean isChecked;

    private LazyRoute(String title, Reflected handler, Reflected router) {
        this.title = title;
        this.handler = handler;
        this.router = router;
        claimed = router.call("determineTargetDataSource");
    }

    /** Call it just before the claim. Returns nothing if the connection has its database already. */
    static Optional<LazyRoute> of(String title, BoundConnection bound) {
        if (!isUnopened(bound.connection())) {
            return Optional.empty();
        }
        DataSource source = targetOf(bound);
        if (!(source instanceof AbstractRoutingDataSource)) {
            return Optional.empty();
        }
        Reflected handler = new Reflected(Proxy.getInvocationHandler(bound.connection()));
        return Optional.of(new LazyRoute(title, handler, new Reflected(source)));
    }

    /** Returns whether a lazy connection may still go to any database. Only Spring Boot's pool is known not to. */
    static boolean isUndecided(BoundConnection bound) {
        DataSource source = targetOf(bound);
        return isUnopened(bound.connection())
                && (source == null || !source.getClass().getName().equals("com.zaxxer.hikari.HikariDataSource"));
    }

    /** Returns whether a connection is lazy, and has had no statement. Only its text shows that. */
    static boolean isUnopened(Connection connection) {
        return Proxy.isProxyClass(connection.getClass()) && connection.toString().startsWith("Lazy Connection proxy");
    }

    /** Runs the method. It may reset the tenant before it returns, so the check comes at its first statement. */
    Object watch(Body method) throws Throwable {
        Object real = handler.fieldOfSpring(TARGET);
        handler.setField(TARGET, Proxy.newProxyInstance(LazyRoute.class.getClassLoader(),
                new Class<?>[] {Connection.class}, (proxy, called, arguments) -> forward(real, called, arguments)));
        try {
            Object value = method.proceed();
            checkOnce();
            return value;
        } finally {
            handler.setField(TARGET, real);
        }
    }

    private static DataSource targetOf(BoundConnection bound) {
        DataSource source = bound.source().orElse(null);
        while (source instanceof DelegatingDataSource wrapper) {
            source = wrapper.getTargetDataSource();
        }
        return source;
    }

    private Object forward(Object real, Method called, Object[] arguments) throws Throwable {
        // The claim of inner work comes before that work has chosen its tenant.
        if (Statement.class.isAssignableFrom(called.getReturnType()) && !Statements.areRunning()) {
            checkOnce();
        }
        try {
            return called.invoke(real, arguments);
        } catch (InvocationTargetException failure) {
            throw failure.getCause();
        }
    }

    private void checkOnce() {
        if (isChecked) {
            return;
        }
        isChecked = true;
        if (router.call("determineTargetDataSource") != claimed) {
            Reports.inWork("changed-tenant", title, Map.of("function", title, "setting", "the routing key",
                    "advice", "choose the tenant before the call, or in an aspect"));
        }
    }
}
