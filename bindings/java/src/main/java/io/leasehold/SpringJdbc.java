package io.leasehold;

import java.lang.System.Logger.Level;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionSynchronizationUtils;

/**
 * Makes Spring's {@code JdbcTemplate} use the connection of the work, instead of another from the same pool. This class
 * is loaded only if the application has spring-jdbc.
 *
 * <p>To Spring, the work is a scope with synchronization and without a transaction, like that of {@code SUPPORTS}. So a
 * {@code @Transactional} method that the work calls suspends it, and has a transaction of its own.
 */
final class SpringJdbc implements TransactionSynchronization {
    private final String name;
    private final DataSource source;
    private final ConnectionHolder holder;
    /** The callbacks of an enclosing scope, or {@code null} if there is none. */
    private List<TransactionSynchronization> suspended;
    private Set<Object> earlierResources;
    private List<TransactionSynchronization> callbacks = List.of();

    private SpringJdbc(String name, DataSource source, Connection connection) {
        this.name = name;
        this.source = source;
        holder = new ConnectionHolder(connection);
        holder.setSynchronizedWithTransaction(true);
    }

    /** Returns {@code null} if Spring's code stays with a transaction of the caller. */
    static SpringJdbc bind(String name, DataSource source, Connection connection) {
        if (!TransactionSynchronizationManager.isActualTransactionActive()) {
            SpringJdbc binding = new SpringJdbc(name, source, connection);
            if (binding.begin()) {
                return binding;
            }
        }
        Mistakes.atCaller("unjoined-transaction", Mistakes.Moment.DURING, false, Map.of("name", name,
                "framework", "Spring", "tools", "a JdbcTemplate or JPA",
                "advice", "set db = true in an annotation or use a LeaseholdTemplate, instead of in(dataSource)"));
        return null;
    }

    @Override
    public void suspend() {
        TransactionSynchronizationManager.unbindResource(source);
    }

    @Override
    public void resume() {
        TransactionSynchronizationManager.bindResource(source, holder);
    }

    /** Runs the callbacks that may still write, or stop the commit. */
    void prepareCommit() {
        TransactionSynchronizationUtils.triggerBeforeCommit(false);
    }

    /** Takes the connection away from Spring. {@link #complete} must follow. */
    void unbind() {
        boolean hasUsedAnother = TransactionSynchronizationManager.getResourceMap().entrySet().stream().anyMatch(
                bound -> bound.getValue() instanceof ConnectionHolder other
                        && !earlierResources.contains(bound.getKey()) && !isReadOnly(other));
        TransactionSynchronizationUtils.triggerBeforeCompletion();
        callbacks = TransactionSynchronizationManager.getSynchronizations();
        TransactionSynchronizationManager.clearSynchronization();
        TransactionSynchronizationManager.unbindResourceIfPossible(source);
        if (hasUsedAnother) {
            Mistakes.withoutThrowing(
                    () -> Mistakes.atCaller("other-data-source", Mistakes.Moment.DURING, false, Map.of("name", name)));
        }
    }

    /** Tells the callbacks how the transaction has ended. It throws nothing, because the work may be committed. */
    void complete(OwnTransaction.Outcome outcome) {
        try {
            if (outcome == OwnTransaction.Outcome.COMMITTED) {
                TransactionSynchronizationUtils.invokeAfterCommit(callbacks);
            }
        } catch (RuntimeException error) {
            Logs.LOGGER.log(Level.ERROR, "a callback has failed after the commit of " + name, error);
        } finally {
            TransactionSynchronizationUtils.invokeAfterCompletion(callbacks, switch (outcome) {
                case COMMITTED -> STATUS_COMMITTED;
                case ROLLED_BACK -> STATUS_ROLLED_BACK;
                case UNKNOWN -> STATUS_UNKNOWN;
            });
            resumeEnclosing();
        }
    }

    private static boolean isReadOnly(ConnectionHolder other) {
        try {
            return other.getConnectionHandle() != null && other.getConnection().isReadOnly();
        } catch (SQLException closed) {
            return false;
        }
    }

    private boolean begin() {
        if (TransactionSynchronizationManager.isSynchronizationActive()) {
            suspended = TransactionSynchronizationManager.getSynchronizations();
            suspended.forEach(TransactionSynchronization::suspend);
            TransactionSynchronizationManager.clearSynchronization();
        }
        // A transaction manager without synchronization leaves its connection bound.
        if (TransactionSynchronizationManager.hasResource(source)) {
            resumeEnclosing();
            return false;
        }
        resume();
        TransactionSynchronizationManager.initSynchronization();
        TransactionSynchronizationManager.registerSynchronization(this);
        earlierResources = new HashSet<>(TransactionSynchronizationManager.getResourceMap().keySet());
        return true;
    }

    private void resumeEnclosing() {
        if (suspended != null) {
            TransactionSynchronizationManager.initSynchronization();
            for (TransactionSynchronization callback : suspended) {
                callback.resume();
                TransactionSynchronizationManager.registerSynchronization(callback);
            }
        }
    }
}
