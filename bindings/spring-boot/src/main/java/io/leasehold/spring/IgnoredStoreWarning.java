package io.leasehold.spring;

import io.leasehold.Leasehold;
import io.leasehold.Mistakes;
import io.leasehold.SpringLocks;
import java.util.Map;
import java.util.stream.Stream;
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
                    property -> Reports.ofDeclaration(IgnoredStoreWarning.class, "ignored-store",
                            Mistakes.isStrict(client) || Reports.isStrict(environment),
                            Map.of("setting", property, "name", name, "store", client.store())));
        }
        return bean;
    }

    /** Spring shows these variables as properties too. The client has either obeyed them, or warned of them itself. */
    private static boolean hasVariable() {
        return System.getenv("LEASEHOLD_URL") != null || System.getenv("LEASEHOLD_STORE") != null;
    }
}
