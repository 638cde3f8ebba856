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

/** Provides the {@link Leasehold} bean, the annotations, and a bean for each library that the application has. */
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
    static IgnoredStoreWarning leaseholdIgnoredStoreWarning(Environment environment) {
        return new IgnoredStoreWarning(environment);
    }
}
