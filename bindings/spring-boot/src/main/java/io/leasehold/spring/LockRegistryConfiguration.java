package io.leasehold.spring;

import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.integration.support.locks.LockRegistry;

/** Spring Integration's {@code LockRegistry}. It keeps nothing per key, so there are no locks to expire. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass(LockRegistry.class)
final class LockRegistryConfiguration {
    @Bean
    @ConditionalOnMissingBean
    @SuppressWarnings("rawtypes") // The interface has no type parameter before Spring Integration 7.
    LockRegistry leaseholdLockRegistry(StarterClient client, LeaseholdProperties properties) {
        return key -> client.get().lock(NameText.of(key)).ttl(properties.getTtl()).reentrant();
    }
}
