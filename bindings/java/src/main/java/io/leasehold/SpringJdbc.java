package io.leasehold;

import java.lang.System.Logger.Level;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.ConnectionProxy;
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
    /** The connection of a transaction that only reads, is over or is a test's, or else {@code null}. */
    private Object displaced;
    private List<TransactionSynchronization> callbacks = List.of();

    private SpringJdbc(String name, DataSource source, Connection connection) {
        this.name = name;
        this.source = source;
        holder = new ConnectionHolder(connection);
        holder.setSynchronizedWithTransaction(true);
    }

    static SpringJdbc bind(String name, DataSource source, Connection connection) {
        SpringJdbc binding = new SpringJdbc(name, source, connection);
        binding.begin();
        return binding;
    }

    /** Returns whether a connection of Spring's current transaction reads the data of an earlier time. */
    static boolean hasSnapshot() {
        return TransactionSynchronizationManager.getResourceMap().values().stream().anyMatch(
                bound -> bound instanceof ConnectionHolder holder && hasSnapshot(holder));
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
        TransactionSynchronizationUtils.triggerBeforeCompletion();
        callbacks = TransactionSynchronizationManager.getSynchronizations();
        TransactionSynchronizationManager.clearSynchronization();
        TransactionSynchronizationManager.unbindResourceIfPossible(source);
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

    private static boolean hasSnapshot(ConnectionHolder holder) {
        if (holder.getConnectionHandle() == null) {
            return false;
        }
        holder.requested();
        try {
            Connection connection = holder.getConnection();
            return !isUnused(connection) && Connections.hasSnapshot(connection);
        } catch (SQLException broken) {
            // The transaction's next statement fails too, with Spring's own exception.
            return false;
        } finally {
            holder.released();
        }
    }

    /** A question would make a lazy connection choose its database. Only its text shows that it has none yet. */
    private static boolean isUnused(Connection connection) {
        return connection instanceof ConnectionProxy && connection.toString().startsWith("Lazy Connection proxy");
    }

    private void begin() {
        if (TransactionSynchronizationManager.isSynchronizationActive()) {
            suspended = TransactionSynchronizationManager.getSynchronizations();
            suspended.forEach(TransactionSynchronization::suspend);
            TransactionSynchronizationManager.clearSynchronization();
        }
        // A transaction manager without synchronization leaves its connection bound.
        if (TransactionSynchronizationManager.hasResource(source)
                && !TransactionSynchronizationManager.isActualTransactionActive()) {
            resumeEnclosing();
            OwnTransaction.refuseUnjoined(name);
        }
        displaced = TransactionSynchronizationManager.unbindResourceIfPossible(source);
        resume();
        TransactionSynchronizationManager.initSynchronization();
        TransactionSynchronizationManager.registerSynchronization(this);
    }

    private void resumeEnclosing() {
        if (displaced != null) {
            TransactionSynchronizationManager.bindResource(source, displaced);
        }
        if (suspended != null) {
            TransactionSynchronizationManager.initSynchronization();
            for (TransactionSynchronization callback : suspended) {
                callback.resume();
                TransactionSynchronizationManager.registerSynchronization(callback);
            }
        }
    }
}
