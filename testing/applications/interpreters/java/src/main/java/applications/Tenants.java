package applications;

import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.sql.Connection;
import java.sql.SQLException;
import javax.sql.DataSource;
import org.aspectj.lang.ProceedingJoinPoint;
import org.aspectj.lang.annotation.Around;
import org.aspectj.lang.annotation.Aspect;
import org.springframework.core.annotation.Order;
import org.springframework.jdbc.datasource.DataSourceUtils;

/** The ways in which a Spring application chooses its tenant. */
final class Tenants {
    /** The tenant that the request names, as in a header. */
    static final ThreadLocal<String> REQUESTED = new ThreadLocal<>();
    /** The key of the routing data source. */
    static final ThreadLocal<String> ROUTE = new ThreadLocal<>();

    /** Marks a method for an aspect. */
    @Retention(RetentionPolicy.RUNTIME)
    @interface Routed {
    }

    @Retention(RetentionPolicy.RUNTIME)
    @interface RoutedFirst {
    }

    @Retention(RetentionPolicy.RUNTIME)
    @interface InSchema {
        boolean restores() default false;
    }

    /** Spring runs an aspect without an order inside the transaction. */
    @Aspect
    static class UnorderedAspect {
        private final DataSource source;

        UnorderedAspect(DataSource source) {
            this.source = source;
        }

        @Around("@annotation(applications.Tenants.Routed)")
        public Object route(ProceedingJoinPoint method) throws Throwable {
            return proceedOnRoute(method);
        }

        @Around("@annotation(declared)")
        public Object inSchema(ProceedingJoinPoint method, InSchema declared) throws Throwable {
            Connection connection = DataSourceUtils.getConnection(source);
            String outer = connection.getSchema();
            connection.setSchema(REQUESTED.get());
            Object value = method.proceed();
            if (declared.restores()) {
                connection.setSchema(outer);
            }
            return value;
        }
    }

    @Aspect
    @Order(0)
    static class OrderedAspect {
        @Around("@annotation(applications.Tenants.RoutedFirst)")
        public Object route(ProceedingJoinPoint method) throws Throwable {
            return proceedOnRoute(method);
        }
    }

    private Tenants() {
    }

    /** Chooses the requested tenant from inside a transaction. */
    static void setSchema(DataSource source) throws SQLException {
        DataSourceUtils.getConnection(source).setSchema(REQUESTED.get());
    }

    static void clear() {
        REQUESTED.remove();
        ROUTE.remove();
    }

    private static Object proceedOnRoute(ProceedingJoinPoint method) throws Throwable {
        String outer = ROUTE.get();
        ROUTE.set(REQUESTED.get());
        try {
            return method.proceed();
        } finally {
            ROUTE.set(outer);
        }
    }
}
