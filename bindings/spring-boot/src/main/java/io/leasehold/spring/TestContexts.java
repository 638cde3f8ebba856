package io.leasehold.spring;

import java.util.List;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.DeferredImportSelector;
import org.springframework.context.annotation.Import;
import org.springframework.core.type.AnnotationMetadata;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;

/** Adds {@link SliceConfiguration} to the contexts of Spring's test framework, which alone loads this class. */
final class TestContexts implements ContextCustomizerFactory {
    @Override
    public ContextCustomizer createContextCustomizer(Class<?> test, List<ContextConfigurationAttributes> attributes) {
        return Customizer.INSTANCE;
    }

    /** It is part of the key under which a context is cached, so all tests get the same instance. */
    private enum Customizer implements ContextCustomizer {
        INSTANCE;

        @Override
        public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration merged) {
            if (context.getBeanFactory() instanceof BeanDefinitionRegistry registry) {
                registry.registerBeanDefinition(Importer.class.getName(), new RootBeanDefinition(Importer.class));
            }
        }
    }

    @Import(AfterAllOthers.class)
    static final class Importer {
    }

    /** The configuration must see the test's own beans, and its advisors must follow that of transactions. */
    static final class AfterAllOthers implements DeferredImportSelector {
        @Override
        public String[] selectImports(AnnotationMetadata metadata) {
            return new String[] {SliceConfiguration.class.getName()};
        }
    }
}
