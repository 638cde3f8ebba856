package io.leasehold.spring;

import io.leasehold.Leasehold;
import org.apache.commons.logging.LogFactory;
import org.springframework.aop.config.AopConfigUtils;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.boot.autoconfigure.AutoConfigurationPackages;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.ConfigurationCondition;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.ImportBeanDefinitionRegistrar;
import org.springframework.context.annotation.Lazy;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotatedTypeMetadata;
import org.springframework.core.type.AnnotationMetadata;

/** Makes the annotations work in a test that has no auto-configuration, such as a {@code @JdbcTest}. */
@Conditional(SliceConfiguration.WithoutAutoConfiguration.class)
@Import({SliceConfiguration.ClassProxies.class, AnnotationConfiguration.class})
final class SliceConfiguration {
    /** The application's properties name its real store, which a slice must not need or touch. */
    @Bean
    @Lazy
    @ConditionalOnMissingBean
    Leasehold leaseholdInMemory(Environment environment) {
        LogFactory.getLog(SliceConfiguration.class).info("This test has no auto-configuration, so locks are in memory");
        return Leasehold.builder().url("memory:").strict(Reports.isStrict(environment)).connect();
    }

    /** An application that excludes the starter takes no locks, and its full tests must show that. */
    static final class WithoutAutoConfiguration implements ConfigurationCondition {
        @Override
        public ConfigurationPhase getConfigurationPhase() {
            return ConfigurationPhase.REGISTER_BEAN;
        }

        @Override
        public boolean matches(ConditionContext context, AnnotatedTypeMetadata metadata) {
            return !context.getRegistry().containsBeanDefinition(AutoConfigurationPackages.class.getName())
                    || !context.getEnvironment()
                            .getProperty(EnableAutoConfiguration.ENABLED_OVERRIDE_PROPERTY, Boolean.class, true);
        }
    }

    /** Lets a test inject a bean by its class, as under Spring Boot, unless the test has set up proxies itself. */
    @ConditionalOnMissingBean(name = AopConfigUtils.AUTO_PROXY_CREATOR_BEAN_NAME)
    @ConditionalOnProperty(name = "spring.aop.proxy-target-class", matchIfMissing = true)
    @Import(ClassProxiesRegistrar.class)
    static final class ClassProxies {
    }

    static final class ClassProxiesRegistrar implements ImportBeanDefinitionRegistrar {
        @Override
        public void registerBeanDefinitions(AnnotationMetadata metadata, BeanDefinitionRegistry registry) {
            AopConfigUtils.registerAutoProxyCreatorIfNecessary(registry);
            AopConfigUtils.forceAutoProxyCreatorToUseClassProxying(registry);
        }
    }
}
