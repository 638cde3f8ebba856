package applications;

import io.leasehold.spring.LeaseholdAutoConfiguration;
import java.util.Map;
import java.util.UUID;
import java.util.function.Function;
import javax.sql.DataSource;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.core.env.MapPropertySource;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.transaction.annotation.EnableTransactionManagement;

/** The Spring context. One serves every database and isolation level, because a context takes long to start. */
@Configuration(proxyBeanMethods = false)
@EnableTransactionManagement
@Import({Services.class, Application.Router.class})
@ImportAutoConfiguration(LeaseholdAutoConfiguration.class)
class Application {
    /** Other processes use the same store. */
    static final String JOB_NAME = "job-" + UUID.randomUUID();

    /** Starts the context, and returns a function that makes a caller for the current request. */
    static Function<Pools, Caller> start(String store, Class<?> beans, Function<ApplicationContext, Caller> callers) {
        AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext();
        Map<String, Object> properties =
                Map.of("leasehold.url", store, "leasehold.ttl", Caller.TTL.toString(), "job.name", JOB_NAME);
        context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("request", properties));
        context.register(beans, Application.class);
        context.refresh();
        Router router = context.getBean(Router.class);
        return pools -> {
            router.current = pools.usual();
            return callers.apply(context);
        };
    }

    /** Leads to the pool of the current request. */
    static class Router extends AbstractRoutingDataSource {
        private volatile DataSource current;

        Router() {
            setTargetDataSources(Map.of());
        }

        @Override
        protected Object determineCurrentLookupKey() {
            return current;
        }

        @Override
        protected DataSource determineTargetDataSource() {
            return current;
        }
    }
}
