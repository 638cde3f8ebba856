package io.leasehold.spring;

import io.leasehold.Leasehold;
import io.leasehold.LeaseholdException;
import java.util.Map;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnExpression;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingClass;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/** The health indicator {@code leasehold}, which reads one lock and looks for the tables of {@code db}. */
final class HealthConfiguration {
    /** The interface has moved in Spring Boot 4. */
    private static final String BOOT_4 = "org.springframework.boot.health.contributor.HealthIndicator";
    private static final String ENABLED =
            "${management.health.leasehold.enabled:${management.health.defaults.enabled:true}}";

    private HealthConfiguration() {
    }

    private record Report(String status, Map<String, String> details) {
        static Report of(Leasehold client, RequiredTables tables) {
            try {
                client.inspect("health");
                tables.check();
                return new Report("UP", Map.of("store", client.store()));
            } catch (LeaseholdException error) {
                return new Report("DOWN",
                        Map.of("store", client.store(), "code", error.code(), "error", error.getMessage()));
            }
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(name = BOOT_4)
    @ConditionalOnExpression(ENABLED)
    static final class Boot4 {
        @Bean
        @ConditionalOnMissingBean(name = {"leaseholdHealthIndicator", "leaseholdHealthContributor"})
        HealthIndicator leaseholdHealthIndicator(StarterClient client, ListableBeanFactory beans) {
            RequiredTables tables = new RequiredTables(beans);
            return () -> {
                Report report = Report.of(client.get(), tables);
                return Health.status(report.status()).withDetails(report.details()).build();
            };
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(name = "org.springframework.boot.actuate.health.HealthIndicator")
    @ConditionalOnMissingClass(BOOT_4)
    @ConditionalOnExpression(ENABLED)
    static final class Boot3 {
        @Bean
        @ConditionalOnMissingBean(name = {"leaseholdHealthIndicator", "leaseholdHealthContributor"})
        org.springframework.boot.actuate.health.HealthIndicator leaseholdHealthIndicator(
                StarterClient client, ListableBeanFactory beans) {
            RequiredTables tables = new RequiredTables(beans);
            return () -> {
                Report report = Report.of(client.get(), tables);
                return org.springframework.boot.actuate.health.Health.status(report.status())
                        .withDetails(report.details()).build();
            };
        }
    }
}
