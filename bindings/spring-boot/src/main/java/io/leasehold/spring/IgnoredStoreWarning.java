package io.leasehold.spring;

import io.leasehold.Leasehold;
import io.leasehold.SpringLocks;
import java.util.stream.Stream;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.core.env.Environment;

/** Warns if the application's own client uses the host's local file, although a property is meant to name a store. */
final class IgnoredStoreWarning implements BeanPostProcessor {
    private final Environment environment;

    IgnoredStoreWarning(Environment environment) {
        this.environment = environment;
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (bean instanceof Leasehold client && SpringLocks.isLocalWithoutUrl(client) && !hasVariable()) {
            Stream.of("leasehold.url", "leasehold.store").filter(environment::containsProperty).findFirst().ifPresent(
                    property -> LogFactory.getLog(IgnoredStoreWarning.class).warn(property + " does not apply to the"
                            + " application's own bean " + name + "; using " + client.store() + ", which locks on this"
                            + " machine only. Remove that bean, or pass it the store's URL."));
        }
        return bean;
    }

    /** Spring shows these variables as properties too. The client has either obeyed them, or warned of them itself. */
    private static boolean hasVariable() {
        return System.getenv("LEASEHOLD_URL") != null || System.getenv("LEASEHOLD_STORE") != null;
    }
}
