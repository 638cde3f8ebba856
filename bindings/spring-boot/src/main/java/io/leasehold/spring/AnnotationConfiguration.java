package io.leasehold.spring;

import org.springframework.aop.config.AopConfigUtils;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.ImportBeanDefinitionRegistrar;
import org.springframework.context.annotation.Role;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotationMetadata;

/** The beans behind {@link Locked}, {@link LockedJob} and {@link Idempotent}. */
@EnableConfigurationProperties(LeaseholdProperties.class)
@Import(AnnotationConfiguration.Proxies.class)
final class AnnotationConfiguration {
    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static StarterClient leaseholdStarterClient(BeanFactory beans, Environment environment) {
        return new StarterClient(beans, environment);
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
    static JobShutdown leaseholdJobShutdown(ConfigurableApplicationContext context) {
        return new JobShutdown(context);
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static ScheduledJobs leaseholdScheduledJobs(ApplicationContext context, JobShutdown shutdown) {
        return new ScheduledJobs(context, shutdown);
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static CommitCheckAdvisor leaseholdCommitCheckAdvisor() {
        return new CommitCheckAdvisor();
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static JobCommitAdvisor leaseholdJobCommitAdvisor() {
        return new JobCommitAdvisor();
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static LockedValidator leaseholdLockedValidator(ConfigurableListableBeanFactory beans) {
        return new LockedValidator(beans);
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static InnermostAdvice leaseholdInnermostAdvice() {
        return new InnermostAdvice();
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    @ConditionalOnClass(name = {LoadedObjects.JPA_HOLDER, LoadedObjects.HIBERNATE_SESSION})
    static SmartInitializingSingleton leaseholdWholeCollections(ListableBeanFactory beans) {
        return () -> {
            if (beans.getBean(LockedAdvisor.class).hasDatabaseUse()
                    || beans.getBean(JobAdvisor.class).hasDatabaseUse()) {
                WholeCollections.watchAll(beans);
            }
        };
    }

    /** The declared type needs no spring-tx, which the application may not have. */
    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    @ConditionalOnClass(name = {"org.springframework.transaction.TransactionExecutionListener",
        "org.springframework.jdbc.datasource.ConnectionHolder"})
    static BeanPostProcessor leaseholdTransactionWatch() {
        return new TransactionWatch();
    }

    /** Turns proxies on, even with {@code spring.aop.auto=false}. */
    static final class Proxies implements ImportBeanDefinitionRegistrar {
        @Override
        public void registerBeanDefinitions(AnnotationMetadata metadata, BeanDefinitionRegistry registry) {
            AopConfigUtils.registerAutoProxyCreatorIfNecessary(registry);
        }
    }
}
