package io.leasehold.spring;

import io.leasehold.ConfigException;
import io.leasehold.SpringWork;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Optional;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.datasource.JdbcTransactionObjectSupport;
import org.springframework.transaction.NoTransactionException;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** The transaction of a {@code @Transactional} method and its connection. It needs spring-jdbc. */
record BoundConnection(TransactionStatus status, JdbcTransactionObjectSupport transaction, Connection connection) {
    /** Call it inside the transaction's advice. Throws if {@code db} could not follow the transaction to its end. */
    static BoundConnection current(String title) throws SQLException {
        TransactionStatus status;
        try {
            status = TransactionAspectSupport.currentTransactionStatus();
        } catch (NoTransactionException none) {
            throw SpringWork.refusal(title + " has db, but its @Transactional has begun no transaction",
                    "define a transaction manager, and use @EnableTransactionManagement in proxy mode");
        }
        if (!TransactionSynchronizationManager.isSynchronizationActive()) {
            throw ended(title);
        }
        if (!(status instanceof DefaultTransactionStatus known && known.hasTransaction()
                && known.getTransaction() instanceof JdbcTransactionObjectSupport jdbc && jdbc.hasConnectionHolder())) {
            throw SpringWork.refusal(title + " has db, but its transaction manager has no JDBC connection",
                    "use a JdbcTransactionManager, or a JpaTransactionManager with a DataSource and a JpaDialect");
        }
        if (!status.isNewTransaction() && (known.isNewSynchronization() || isEnding(jdbc.getConnectionHolder()))) {
            throw ended(title);
        }
        if (TransactionSynchronizationManager.isCurrentTransactionReadOnly()) {
            throw SpringWork.refusal(title + " has db, but its caller's transaction is read-only",
                    "remove readOnly from the caller, or use the propagation REQUIRES_NEW");
        }
        // Spring would report the end of whichever transaction began last.
        if (!status.isNewTransaction() && hasOtherThan(jdbc.getConnectionHolder())) {
            throw SpringWork.refusal(title + " has db, and joins one of several open transactions",
                    "use the propagation REQUIRES_NEW");
        }
        return new BoundConnection(status, jdbc, jdbc.getConnectionHolder().getConnection());
    }

    ConnectionHolder holder() {
        return transaction.getConnectionHolder();
    }

    /** Makes an ORM write its changes. A manager for plain JDBC would flush sessions that are in no transaction. */
    void flush() {
        if (transaction.getClass().getEnclosingClass() != DataSourceTransactionManager.class) {
            transaction.flush();
        }
    }

    /** Returns the pool of this transaction. Unlike {@link #sourceOf}, it leaves a lazy connection unopened. */
    Optional<DataSource> source() {
        return TransactionSynchronizationManager.getResourceMap().entrySet().stream()
                .filter(bound -> bound.getKey() instanceof DataSource && bound.getValue() == holder())
                .map(bound -> (DataSource) bound.getKey()).findFirst();
    }

    /** Returns the pool of a connection that is bound to this thread. */
    static Optional<DataSource> sourceOf(Connection connection) {
        Connection target = DataSourceUtils.getTargetConnection(connection);
        return TransactionSynchronizationManager.getResourceMap().entrySet().stream()
                .filter(bound -> bound.getKey() instanceof DataSource && bound.getValue() instanceof ConnectionHolder it
                        && it.getConnectionHandle() != null
                        && DataSourceUtils.getTargetConnection(it.getConnection()) == target)
                .map(bound -> (DataSource) bound.getKey()).findFirst();
    }

    private static boolean isEnding(ConnectionHolder holder) {
        BegunTransactions.Begun begun = BegunTransactions.of(holder);
        JoinedTransaction joined = JoinedTransaction.find(holder);
        return begun != null && begun.isEnding() || joined != null && joined.isEnding();
    }

    private static ConfigException ended(String title) {
        return SpringWork.refusal(title + " has db, but its transaction has ended or does not report its end",
                "use the propagation REQUIRES_NEW after a commit, and leave transaction synchronization on");
    }

    private static boolean hasOtherThan(ConnectionHolder own) throws SQLException {
        for (Object resource : TransactionSynchronizationManager.getResourceMap().values()) {
            if (resource != own && resource instanceof ConnectionHolder other && other.getConnectionHandle() != null
                    && !other.getConnection().getAutoCommit()) {
                return true;
            }
        }
        return false;
    }
}
