package io.leasehold.spring;

import io.leasehold.Leasehold;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.Lazy;
import org.springframework.context.annotation.Role;
import org.springframework.core.env.Environment;

/**
 * Provides the {@link Leasehold} bean, the annotations, and a bean for each library that the application has.
 *
 * <p>If the application defines its own {@code Leasehold} bean, the properties {@code store}, {@code url},
 * {@code options}, {@code username}, {@code password}, {@code namespace}, {@code timeout} and {@code circuit-breaker}
 * do not apply to it, and {@code strict} applies only to declarations. Startup fails if {@code store} or {@code url} is
 * set, and that bean has no URL and uses the local file.
 *
 * <h2>Settings that {@code leasehold.store} copies</h2>
 *
 * <p>From HikariCP or {@code DriverManagerDataSource}, for PostgreSQL, MySQL or MariaDB, it copies the URL, the login,
 * the driver's properties and PostgreSQL's schema. Startup fails for other databases such as H2, other pools, routing,
 * and driver options that the store cannot honour.
 *
 * <p>From Druid, for the same databases, it copies the URL, the login, the driver's properties, and a password that the
 * {@code config} filter decrypts. Startup fails as for HikariCP, and also for a login from a callback, unless
 * {@code leasehold.username} and {@code leasehold.password} replace it.
 *
 * <p>From Lettuce or Jedis, it copies the server, socket, Sentinel or Cluster, the logins, the database, TLS and the
 * SSL bundle's trust store. Startup fails for STARTTLS, a static list of replicas, a credentials provider, and a bundle
 * that restricts ciphers or excludes TLS 1.2. A client certificate needs {@code leasehold.options=cert=FILE&key=FILE}.
 *
 * <p>From Redisson 3 or 4, it copies the single server, Sentinel, Cluster, or the master of master-slave mode, with the
 * logins, the database, TLS and its trust store. Startup fails for replicated mode, a {@code natMapper}, a
 * {@code nameMapper} with {@code layout=redisson}, a {@code credentialsResolver} unless {@code leasehold.password}
 * replaces it, and the same TLS settings as for Lettuce. Sentinels that need a password need {@code sentinelPassword}.
 */
@AutoConfiguration(afterName = {"org.springframework.boot.transaction.autoconfigure.TransactionAutoConfiguration",
        "org.springframework.boot.autoconfigure.transaction.TransactionAutoConfiguration"})
@Import({AnnotationConfiguration.class, ShedLockConfiguration.class, LockRegistryConfiguration.class,
        HealthConfiguration.Boot4.class, HealthConfiguration.Boot3.class, MetricsConfiguration.class})
public final class LeaseholdAutoConfiguration {
    LeaseholdAutoConfiguration() {
    }

    /** It is never lazy, so that a missing store fails the start. */
    @Bean
    @Lazy(false)
    @ConditionalOnMissingBean
    Leasehold leasehold(LeaseholdProperties properties, ListableBeanFactory beans, Environment environment) {
        Leasehold.Builder builder = ClientFactory.builder(properties, beans, environment);
        beans.getBeanProvider(LeaseholdBuilderCustomizer.class).orderedStream().forEach(it -> it.customize(builder));
        Leasehold client = builder.connect();
        LogFactory.getLog(LeaseholdAutoConfiguration.class).info("Locks are kept in " + client.store());
        return client;
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static ClientCloser leaseholdClientCloser() {
        return new ClientCloser();
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static IgnoredStoreCheck leaseholdIgnoredStoreCheck(Environment environment) {
        return new IgnoredStoreCheck(environment);
    }
}
