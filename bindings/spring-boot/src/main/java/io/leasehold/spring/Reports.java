package io.leasehold.spring;

import io.leasehold.Mistakes;
import io.leasehold.Mistakes.Moment;
import java.util.Map;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.core.env.Environment;

/** Logs the mistakes that the starter finds, or throws them under {@code strict}. */
final class Reports {
    private static final Log TRANSACTIONS = LogFactory.getLog("io.leasehold.spring.transactions");

    private Reports() {
    }

    /** Returns the setting for the checks at startup, which run before there is a client. */
    static boolean isStrict(Environment environment) {
        return Binder.get(environment).bind("leasehold.strict", Boolean.class).orElseGet(Mistakes::isStrictByDefault);
    }

    /** Reports a mistake in a declaration or a setting, to the logger of {@code topic}. */
    static void ofDeclaration(Class<?> topic, String mistake, boolean isStrict, Map<String, String> details) {
        Mistakes.report(mistake, Moment.BEFORE, isStrict, null, details).ifPresent(LogFactory.getLog(topic)::warn);
    }

    /** Reports a mistake in the use of a transaction. Each place gets one warning. */
    static void ofTransaction(
            String mistake, Moment moment, boolean isStrict, String place, Map<String, String> details) {
        Mistakes.report(mistake, moment, isStrict, place, details).ifPresent(TRANSACTIONS::warn);
    }

    /** Like {@link #ofTransaction}, inside work with {@code db}, which has its own client's setting. */
    static void inWork(String mistake, String place, Map<String, String> details) {
        ofTransaction(mistake, Moment.DURING, false, place, details);
    }
}
