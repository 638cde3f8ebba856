package applications;

import io.leasehold.spring.LeaseholdAutoConfiguration;
import java.util.HashMap;
import java.util.Map;
import javax.sql.DataSource;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.EnableAspectJAutoProxy;
import org.springframework.context.annotation.Import;
import org.springframework.core.env.MapPropertySource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.transaction.annotation.EnableTransactionManagement;

/** The Spring context. One serves every database and isolation level, because a context takes long to start. */
@Configuration(proxyBeanMethods = false)
@EnableTransactionManagement
@EnableAspectJAutoProxy
@EnableScheduling
@Import({Services.class, Tenants.UnorderedAspect.class, Tenants.OrderedAspect.class})
class Application {
    private static final Map<Variant, ApplicationContext> STARTED = new HashMap<>();
    private static volatile Pools pools;

    private record Variant(Request.Mode mode, boolean isLazy) {
    }

    @ImportAutoConfiguration(LeaseholdAutoConfiguration.class)
    static class Starter {
    }

    /** Leads to the pool of the current request and tenant. */
    private static final class Router extends AbstractRoutingDataSource {
        Router() {
            setTargetDataSources(Map.of());
        }

        @Override
        protected Object determineCurrentLookupKey() {
            return Tenants.ROUTE.get();
        }

        @Override
        protected DataSource determineTargetDataSource() {
            String tenant = Tenants.ROUTE.get();
            return tenant == null ? pools.usual() : pools.ofTenant(tenant);
        }
    }

    /** Returns the context for this request, which has the framework's {@code beans}. */
    static ApplicationContext of(Request request, Class<?> beans) {
        pools = Pools.of(request);
        Variant variant = new Variant(request.mode(), request.has("pool", "lazy"));
        ApplicationContext context = STARTED.computeIfAbsent(variant, key -> start(key, request.store(), beans));
        if (context.getBean(DataSource.class) instanceof LazyConnectionDataSourceProxy lazy) {
            lazy.setDefaultTransactionIsolationName("TRANSACTION_" + Pools.constantOf(pools.isolation()));
        }
        return context;
    }

    private static ApplicationContext start(Variant variant, String store, Class<?> beans) {
        Map<String, Object> properties = new HashMap<>();
        properties.put("leasehold.url", store);
        properties.put("leasehold.ttl", Caller.TTL.toString());
        if (variant.mode() == Request.Mode.STRICT) {
            properties.put("leasehold.strict", "true");
        }
        AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext();
        context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("request", properties));
        context.registerBean("dataSource", DataSource.class, () -> newDataSource(variant.isLazy()));
        context.register(beans, Application.class);
        if (variant.mode() != Request.Mode.PLAIN) {
            context.register(Starter.class);
        }
        context.refresh();
        return context;
    }

    private static DataSource newDataSource(boolean isLazy) {
        Router router = new Router();
        if (!isLazy) {
            return router;
        }
        router.afterPropertiesSet();
        LazyConnectionDataSourceProxy lazy = new LazyConnectionDataSourceProxy(router);
        lazy.setDefaultAutoCommit(true);
        return lazy;
    }
}
