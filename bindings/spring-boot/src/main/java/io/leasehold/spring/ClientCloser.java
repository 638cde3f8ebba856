package io.leasehold.spring;

import io.leasehold.Leasehold;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.support.AbstractBeanDefinition;
import org.springframework.core.Ordered;
import org.springframework.core.PriorityOrdered;

/**
 * Closes the client beans after all others, including the application's own clients.
 *
 * <p>A lifecycle phase would be too early: a scheduler that awaits its tasks does so when it is destroyed. Spring
 * destroys beans in the reverse order of their creation, and creates a factory post-processor before ordinary beans.
 */
final class ClientCloser implements BeanFactoryPostProcessor, BeanPostProcessor, PriorityOrdered, DisposableBean {
    private final Set<String> names = ConcurrentHashMap.newKeySet();
    private final Queue<Leasehold> clients = new ConcurrentLinkedQueue<>();

    @Override
    public void postProcessBeanFactory(ConfigurableListableBeanFactory beans) {
        for (String name : beans.getBeanNamesForType(Leasehold.class, false, false)) {
            if (beans.containsBeanDefinition(name) && isClosedBySpring(beans.getBeanDefinition(name))) {
                beans.getBeanDefinition(name).setDestroyMethodName("");
                names.add(name);
            }
        }
    }

    @Override
    public Object postProcessBeforeInitialization(Object bean, String name) {
        if (bean instanceof Leasehold client && names.contains(name)) {
            clients.add(client);
        }
        return bean;
    }

    @Override
    public int getOrder() {
        return Ordered.LOWEST_PRECEDENCE;
    }

    @Override
    public void destroy() {
        clients.forEach(Leasehold::close);
    }

    private static boolean isClosedBySpring(BeanDefinition definition) {
        String method = definition.getDestroyMethodName();
        return method == null || method.equals("close") || method.equals(AbstractBeanDefinition.INFER_METHOD);
    }
}
