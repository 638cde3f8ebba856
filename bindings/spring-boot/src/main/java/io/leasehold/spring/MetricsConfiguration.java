package io.leasehold.spring;

import io.micrometer.core.instrument.MeterRegistry;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/** Metrics for an application that has Micrometer. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass(MeterRegistry.class)
@ConditionalOnMissingBean(name = "leaseholdMetrics")
final class MetricsConfiguration {
    @Bean
    LeaseholdBuilderCustomizer leaseholdMetricsCustomizer(ListableBeanFactory beans) {
        return builder -> builder.collectMetrics(
                beans.getBeanNamesForType(MeterRegistry.class, true, false).length > 0);
    }

    @Bean
    MetricsBinder leaseholdMetrics(StarterClient client) {
        return new MetricsBinder(client.get());
    }
}
