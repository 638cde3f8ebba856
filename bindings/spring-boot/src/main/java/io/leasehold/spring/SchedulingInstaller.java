package io.leasehold.spring;

import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.beans.factory.support.BeanDefinitionRegistryPostProcessor;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.scheduling.annotation.ScheduledAnnotationBeanPostProcessor;
import org.springframework.scheduling.annotation.SchedulingConfiguration;

/** Puts {@link JobSchedulingProcessor} in the place of Spring's own processor. It never enables scheduling. */
final class SchedulingInstaller implements BeanDefinitionRegistryPostProcessor {
    /** Spring's constant for the whole name would be compiled in, and its package differs between Spring 6 and 7. */
    private static final String NAME_SUFFIX = ".internalScheduledAnnotationProcessor";

    @Override
    public void postProcessBeanDefinitionRegistry(BeanDefinitionRegistry registry) {
        for (String name : registry.getBeanDefinitionNames()) {
            if (name.endsWith(NAME_SUFFIX) && isSprings(registry.getBeanDefinition(name))) {
                RootBeanDefinition replacement = new RootBeanDefinition(JobSchedulingProcessor.class);
                replacement.setRole(BeanDefinition.ROLE_INFRASTRUCTURE);
                replacement.setPropertyValues(registry.getBeanDefinition(name).getPropertyValues());
                registry.removeBeanDefinition(name);
                registry.registerBeanDefinition(name, replacement);
            }
        }
    }

    /** Returns whether it comes from {@code @EnableScheduling}, or from that annotation's form in XML. */
    private static boolean isSprings(BeanDefinition definition) {
        return SchedulingConfiguration.class.getName().equals(definition.getFactoryBeanName())
                || ScheduledAnnotationBeanPostProcessor.class.getName().equals(definition.getBeanClassName());
    }
}
