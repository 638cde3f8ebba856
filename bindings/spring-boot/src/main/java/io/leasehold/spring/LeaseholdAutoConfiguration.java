package io.leasehold.spring;

import io.leasehold.Leasehold;
import org.apache.commons.logging.LogFactory;
import org.springframework.aop.config.AopConfigUtils;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.ImportBeanDefinitionRegistrar;
import org.springframework.context.annotation.Lazy;
import org.springframework.context.annotation.Role;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotationMetadata;

/** Provides the {@link Leasehold} bean, the annotations, and a bean for each library that the application has. */
@AutoConfiguration(afterName = {"org.springframework.boot.transaction.autoconfigure.TransactionAutoConfiguration",
        "org.springframework.boot.autoconfigure.transaction.TransactionAutoConfiguration"})
@EnableConfigurationProperties(LeaseholdProperties.class)
@Import({LeaseholdAutoConfiguration.Proxies.class, ShedLockConfiguration.class, LockRegistryConfiguration.class,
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
    static LockedAdvisor leaseholdLockedAdvisor(BeanFactory beans, Environment environment) {
        return new LockedAdvisor(beans, environment);
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static JobAdvisor leaseholdJobAdvisor(BeanFactory beans, Environment environment) {
        return new JobAdvisor(beans, environment);
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static IdempotentAdvisor leaseholdIdempotentAdvisor(BeanFactory beans, Environment environment) {
        return new IdempotentAdvisor(beans, environment);
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static SchedulingInstaller leaseholdSchedulingInstaller() {
        return new SchedulingInstaller();
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static ScheduledJobs leaseholdScheduledJobs(ApplicationContext context) {
        return new ScheduledJobs(context);
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static CommitCheckAdvisor leaseholdCommitCheckAdvisor() {
        return new CommitCheckAdvisor();
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static LockedValidator leaseholdLockedValidator(ConfigurableListableBeanFactory beans) {
        return new LockedValidator(beans);
    }

    /** Turns proxies on, even with {@code spring.aop.auto=false}. */
    static final class Proxies implements ImportBeanDefinitionRegistrar {
        @Override
        public void registerBeanDefinitions(AnnotationMetadata metadata, BeanDefinitionRegistry registry) {
            AopConfigUtils.registerAutoProxyCreatorIfNecessary(registry);
        }
    }
}
