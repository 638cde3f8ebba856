package io.leasehold.spring;

import java.util.ArrayList;
import java.util.List;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.JdbcTransactionObjectSupport;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * The transactions of this thread that {@link TransactionWatch} has seen begin. In a callback after a commit, Spring
 * still shows the transaction as active, so only this can tell that it is over.
 */
final class BegunTransactions {
    private static final ThreadLocal<List<Begun>> ALL = new ThreadLocal<>();

    private BegunTransactions() {
    }

    /** One transaction, until all its callbacks have run. */
    static final class Begun implements TransactionSynchronization {
        private final DefaultTransactionStatus status;
        private final ConnectionHolder holder;
        private boolean isEnding;

        private Begun(DefaultTransactionStatus status, ConnectionHolder holder) {
            this.status = status;
            this.holder = holder;
        }

        ConnectionHolder holder() {
            return holder;
        }

        boolean isEnding() {
            return isEnding;
        }

        @Override
        public int getOrder() {
            return HIGHEST_PRECEDENCE;
        }

        @Override
        public void beforeCompletion() {
            isEnding = true;
        }
    }

    /** Notes a new transaction, if it has a JDBC connection. */
    static void add(DefaultTransactionStatus status) {
        if (status.isNewSynchronization() && status.getTransaction() instanceof JdbcTransactionObjectSupport jdbc
                && jdbc.hasConnectionHolder()) {
            Begun begun = new Begun(status, jdbc.getConnectionHolder());
            TransactionSynchronizationManager.registerSynchronization(begun);
            if (ALL.get() == null) {
                ALL.set(new ArrayList<>());
            }
            ALL.get().add(begun);
        }
    }

    static void remove(DefaultTransactionStatus status) {
        List<Begun> all = ALL.get();
        if (all == null) {
            return;
        }
        // Spring skips its listeners if another listener throws.
        all.removeIf(begun -> begun.status == status || begun.status.isCompleted());
        if (all.isEmpty()) {
            ALL.remove();
        }
    }

    /** Returns {@code null} if the transaction's manager is not watched. */
    static Begun of(ConnectionHolder holder) {
        return all().stream().filter(begun -> begun.holder == holder && !begun.status.isCompleted()).findFirst()
                .orElse(null);
    }

    /** Returns {@code null} if the transaction has no JDBC connection. */
    static Begun of(DefaultTransactionStatus status) {
        return all().stream().filter(begun -> begun.status == status).findFirst().orElse(null);
    }

    private static List<Begun> all() {
        List<Begun> all = ALL.get();
        return all == null ? List.of() : all;
    }
}
