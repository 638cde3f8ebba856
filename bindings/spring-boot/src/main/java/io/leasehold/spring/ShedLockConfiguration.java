package io.leasehold.spring;

import io.leasehold.shedlock.FailureRecordingPostProcessor;
import io.leasehold.shedlock.LeaseholdLockProvider;
import net.javacrumbs.shedlock.core.LockProvider;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/** A ShedLock provider that obeys pauses and records failures. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass(LockProvider.class)
final class ShedLockConfiguration {
    @Bean
    @ConditionalOnMissingBean(LockProvider.class)
    LeaseholdLockProvider leaseholdLockProvider(StarterClient client, LeaseholdProperties properties) {
        LeaseholdLockProvider.Builder builder = LeaseholdLockProvider.builder(client.get()).ttl(properties.getTtl())
                .respectPauses(properties.getShedlock().isRespectPauses());
        if (properties.getShedlock().isJdbcNodesUseDbTime()) {
            builder.jdbcNodesUseDbTime();
        }
        if (properties.getShedlock().isNoOldProvider()) {
            builder.noOldProvider();
        }
        return builder.build();
    }

    @Bean
    @ConditionalOnMissingBean
    static FailureRecordingPostProcessor leaseholdFailureRecordingPostProcessor() {
        return new FailureRecordingPostProcessor();
    }
}
