package io.leasehold.spring;

import org.springframework.boot.diagnostics.AbstractFailureAnalyzer;
import org.springframework.boot.diagnostics.FailureAnalysis;

/** Reports a missing store in Spring Boot's summary, instead of as the last cause of a long trace. */
final class NoStoreAnalyzer extends AbstractFailureAnalyzer<NoStoreAnalyzer.NoStoreException> {
    private static final String PROBLEM = "Leasehold has no store.";
    private static final String ACTION = "Set leasehold.url, such as redis://redis-1:6379,"
            + " or use the application's own with leasehold.store=datasource or leasehold.store=redis.";

    static final class NoStoreException extends IllegalStateException {
        private static final long serialVersionUID = 1L;

        NoStoreException() {
            super(PROBLEM + " " + ACTION);
        }
    }

    @Override
    protected FailureAnalysis analyze(Throwable failure, NoStoreException cause) {
        return new FailureAnalysis(PROBLEM, ACTION, cause);
    }
}
