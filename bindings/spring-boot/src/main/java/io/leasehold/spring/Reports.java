package io.leasehold.spring;

import io.leasehold.Mistakes;
import io.leasehold.Mistakes.Moment;
import java.util.Map;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.core.env.Environment;

/** Reports the mistakes that the starter finds. The engine's catalogue says which are refused, and which are logged. */
final class Reports {
    private static final Log TRANSACTIONS = LogFactory.getLog("io.leasehold.spring.transactions");

    private Reports() {
    }

    /** Returns the setting for the checks at startup, which run before there is a client. */
    static boolean isStrict(Environment environment) {
        return Binder.get(environment).bind("leasehold.strict", Boolean.class).orElseGet(Mistakes::isStrictByDefault);
    }

    /** Throws for a mistake that the catalogue refuses, and that has done no harm yet. */
    static void refuse(String mistake, Map<String, String> details) {
        Mistakes.report(mistake, Moment.BEFORE, false, null, details);
    }

    /** Logs a warning about a declaration to the logger of {@code topic}, or throws it under {@code strict}. */
    static void ofDeclaration(Class<?> topic, String mistake, boolean isStrict, Map<String, String> details) {
        Mistakes.report(mistake, Moment.BEFORE, isStrict, null, details).ifPresent(LogFactory.getLog(topic)::warn);
    }

    /** Refuses a use of a transaction. If it is too late for that, each place is logged once. */
    static void ofTransaction(String mistake, Moment moment, String place, Map<String, String> details) {
        Mistakes.report(mistake, moment, false, place, details).ifPresent(TRANSACTIONS::warn);
    }

    /** Like {@link #ofTransaction}, inside work with {@code db}, which then cannot commit. */
    static void inWork(String mistake, String place, Map<String, String> details) {
        ofTransaction(mistake, Moment.DURING, place, details);
    }
}
