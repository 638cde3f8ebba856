package io.leasehold.spring;

import io.leasehold.Leasehold;
import java.util.function.Supplier;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.core.env.Environment;
import org.springframework.util.function.SingletonSupplier;

/** The client of the starter's own beans: the {@link Leasehold} bean, or one in memory if a test has mocked that. */
final class StarterClient implements DisposableBean {
    private final Supplier<Leasehold> client;
    private volatile Leasehold standIn;

    StarterClient(BeanFactory beans, Environment environment) {
        client = SingletonSupplier.of(() -> usable(beans.getBean(Leasehold.class), environment));
    }

    Leasehold get() {
        return client.get();
    }

    @Override
    public void destroy() {
        if (standIn != null) {
            standIn.close();
        }
    }

    private Leasehold usable(Leasehold bean, Environment environment) {
        if (!Mocks.isMock(bean) || Mocks.isSpy(bean)) {
            return bean;
        }
        LogFactory.getLog(StarterClient.class).info("The Leasehold bean is a mock, so annotations lock in memory");
        standIn = Leasehold.builder().url("memory:").strict(Reports.isStrict(environment)).connect();
        return standIn;
    }
}
